"""Runs check-api on a tiny workspace, in which each case is a module."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

CHECK_API = Path(__file__).resolve().parents[1] / "check-api"
STRUCT = "pub struct T { pub a: u8 }"
GROWN_STRUCT = "pub struct T { pub a: u8, pub b: u8 }"
METHOD = "impl T { pub fn get(&self) {} }"

# The source in the release, and in the checkout.
Cases = dict[str, tuple[str, str]]
BREAKING: Cases = {
    "public_field": (STRUCT, GROWN_STRUCT),
    "private_field": (STRUCT, "pub struct T { pub a: u8, b: u8 }"),
    "hidden_field": (STRUCT, "pub struct T { pub a: u8, #[doc(hidden)] pub b: u8 }"),
    "first_field": ("pub struct T {}", STRUCT),
    "tuple_field": ("pub struct T(pub u8);", "pub struct T(pub u8, pub u8);"),
    "private_tuple_field": ("pub struct T(pub u8);", "pub struct T(pub u8, u8);"),
    "unit_with_braces": ("pub struct T;", "pub struct T {}"),
    "opened_struct": (STRUCT, f"#[non_exhaustive] {STRUCT}"),
    "variant": ("pub enum T { A }", "pub enum T { A, B }"),
    "hidden_variant": ("pub enum T { A }", "pub enum T { A, #[doc(hidden)] B }"),
    "opened_enum": ("pub enum T { A }", "#[non_exhaustive] pub enum T { A }"),
    "opened_variant": ("pub enum T { A }", "pub enum T { #[non_exhaustive] A }"),
    "variant_field": ("#[non_exhaustive] pub enum T { A {} }", "#[non_exhaustive] pub enum T { A { a: u8 } }"),
    "variant_payload": ("pub enum T { A }", "pub enum T { A(u8) }"),
    "removed_type": (STRUCT, ""),
    "removed_method": (STRUCT + METHOD, STRUCT),
    "removed_trait": (f"#[derive(Clone)] {STRUCT}", STRUCT),
    "parameter": ("pub fn f() {}", "pub fn f(_: u8) {}"),
    "moved_and_grown": (STRUCT, "pub use base::grown::T;"),
    "aliased_and_grown": (STRUCT, "pub type T = base::grown::T;"),
}
COMPATIBLE: Cases = {
    "open_struct": (f"#[non_exhaustive] {STRUCT}", f"#[non_exhaustive] {GROWN_STRUCT}"),
    "opaque_struct": ("pub struct T { a: u8 }", "pub struct T { a: u8, pub b: u8 }"),
    "opaque_tuple": ("pub struct T(u8);", "pub struct T(u8, u8);"),
    "open_enum": ("#[non_exhaustive] pub enum T { A }", "#[non_exhaustive] pub enum T { A, B }"),
    "open_variant": ("pub enum T { #[non_exhaustive] A {} }", "pub enum T { #[non_exhaustive] A { a: u8 } }"),
    "reordered": (GROWN_STRUCT, "pub struct T { pub b: u8, pub a: u8 }"),
    "method": (STRUCT, STRUCT + METHOD),
    "moved": (f"#[derive(Clone)] {STRUCT} {METHOD}", "pub use base::T;"),
    "moved_twice": (STRUCT + METHOD, "pub use middle::Renamed as T;"),
    "moved_by_glob": (STRUCT + METHOD + "pub fn f(_: u8) {} pub enum E { A(u8) }", "pub use base::*;"),
    "moved_and_hidden": (STRUCT + METHOD, "pub use base::hidden::T;"),
    "moved_module": (f"pub mod grown {{ {GROWN_STRUCT} }}", "pub use base::grown;"),
    "module_as_crate": (f"pub mod inner {{ {STRUCT} }}", "pub use base as inner;"),
    "aliased": (STRUCT + METHOD, "pub type T = base::T;"),
}
BASE = f"""
mod private {{ #[derive(Clone)] {STRUCT} {METHOD} pub fn f(_: u8) {{}} pub enum E {{ A(u8) }} }}
pub use private::{{E, T, f}};
pub mod grown {{ {GROWN_STRUCT} }}
#[doc(hidden)] pub mod hidden {{ mod private {{ {STRUCT} {METHOD} }} pub use private::T; }}
"""


def write_workspace(root: Path, folder: str, crates: dict[str, str]) -> None:
    """Each crate depends on those before it."""
    (root / "Cargo.toml").write_text(f'[workspace]\nresolver = "3"\nmembers = ["{folder}/*"]\n')
    dependencies = "[dependencies]\n"
    for name, source in crates.items():
        crate = root / folder / name
        (crate / "src").mkdir(parents=True)
        (crate / "src/lib.rs").write_text(source)
        (crate / "Cargo.toml").write_text(f'[package]\nname = "{name}"\nedition = "2024"\n{dependencies}')
        dependencies += f'{name}.path = "../{name}"\n'
    subprocess.run(["cargo", "generate-lockfile", "--offline", "--quiet"], cwd=root, check=True)


def check(cases: Cases) -> subprocess.CompletedProcess[str]:
    """After the release, the crate moves to another folder and gains two dependencies."""
    old = "\n".join(f"pub mod {name} {{ {source} }}" for name, (source, _) in cases.items())
    new = "\n".join(f"pub mod {name} {{ {source} }}" for name, (_, source) in cases.items())
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        write_workspace(root, "old", {"tiny": old})
        git = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgSign=false"]
        for arguments in (["init"], ["add", "."], ["commit", "--message=release"]):
            subprocess.run([*git, *arguments], cwd=root, check=True, capture_output=True)
        write_workspace(root, "new", {"base": BASE, "middle": "pub use base::T as Renamed;", "tiny": new})
        variables = os.environ | {"CARGO_TARGET_DIR": str(root / "target")}
        command = [str(CHECK_API), f"--workspace={root}", "HEAD"]
        return subprocess.run(command, env=variables, check=False, capture_output=True, text=True)


class CheckApi(unittest.TestCase):
    def test_each_break_is_found(self) -> None:
        ended = check(BREAKING)
        findings = ended.stdout.splitlines()[:-1]
        self.assertEqual({line.split("::")[1] for line in findings}, set(BREAKING), ended.stderr)
        self.assertIn("changed: tiny::moved_and_grown::T had the fields {a}, and has the fields {a, b}", findings)
        self.assertEqual(ended.returncode, 1)

    def test_compatible_changes_pass(self) -> None:
        ended = check(COMPATIBLE)
        self.assertEqual(ended.returncode, 0, ended.stdout + ended.stderr)
