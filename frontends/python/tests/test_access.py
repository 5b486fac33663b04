"""Tokens and TLS."""

import subprocess

import pytest

from ferrokit import DeniedError, Tls, UnreachableError


def make_certificate(directory, name):
    """Returns the files of a self-signed certificate and its key."""
    certificate = directory / f"{name}.pem"
    key = directory / f"{name}.key"
    command = ["openssl", "req", "-x509", "-nodes", "-days", "2", "-subj", f"/CN={name}"]
    command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
    command += ["-addext", "basicConstraints=critical,CA:FALSE"]
    command += ["-addext", f"subjectAltName=DNS:{name},IP:127.0.0.1"]
    command += ["-keyout", key, "-out", certificate]
    subprocess.run(command, check=True, capture_output=True)
    return certificate, key


def test_a_node_with_tokens_wants_one(start_node, connect, tmp_path):
    tokens = tmp_path / "tokens"
    token = "0123456789abcdef" * 2
    tokens.write_text(token)
    node = start_node("--token-file", str(tokens))
    client = connect(node, token=token)
    client.transact(lambda txn: txn.set(b"k", b"v"))
    assert client.watch(b"k").next() == b"v"
    for wrong in (None, "wrong"):
        with pytest.raises(DeniedError):
            connect(node, token=wrong)


def test_a_refusal_is_not_sent_again_and_a_revocation_ends_a_watch(start_node, connect, tmp_path):
    users = tmp_path / "users"
    users.write_text("[shop]\ntokens = ['secret']\nread = ['/user/shop/']")
    node = start_node("--users-file", str(users), "--reload-period", "10ms", "--loglevel", "debug")
    client = connect(node, token="secret")
    with pytest.raises(DeniedError, match="the user shop lacks the right write for /user/shop/k"):
        client.transact(lambda txn: txn.set(b"shop/k", b"v"))
    assert (node.directory / "log").read_text().count("lacks the right") == 1
    watch = client.watch(b"shop/k")
    assert watch.next() is None
    users.write_text("[shop]")
    with pytest.raises(DeniedError):
        watch.next(timeout=60)


def test_tls_checks_the_node(start_node, connect, tmp_path):
    certificate, key = make_certificate(tmp_path, "node")
    stranger, _ = make_certificate(tmp_path, "stranger")
    node = start_node("--tls-cert-file", str(certificate), "--tls-key-file", str(key))
    ca_pem = certificate.read_bytes()
    connect(node, tls=Tls(ca_pem)).set(b"k", b"v")
    assert connect(node, tls=Tls(ca_pem, server_name="node")).watch(b"k").next() == b"v"
    for wrong in (None, Tls(stranger.read_bytes()), Tls(ca_pem, server_name="other")):
        with pytest.raises(UnreachableError):
            connect(node, tls=wrong)


def test_mutual_tls_checks_the_client(start_node, connect, tmp_path):
    certificate, key = make_certificate(tmp_path, "node")
    client_certificate, client_key = make_certificate(tmp_path, "client")
    flags = ["--tls-cert-file", str(certificate), "--tls-key-file", str(key)]
    node = start_node(*flags, "--tls-client-ca-file", str(client_certificate))
    ca_pem = certificate.read_bytes()
    tls = Tls(ca_pem, client_certificate.read_bytes(), client_key.read_bytes())
    assert connect(node, tls=tls).get(b"k") is None
    assert "PRIVATE" not in repr(tls)
    with pytest.raises(UnreachableError):
        connect(node, tls=Tls(ca_pem))
