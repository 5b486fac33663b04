"""The tests of redisvl, and the example, which needs the same packages."""

import dataclasses
import subprocess
from dataclasses import dataclass
from pathlib import Path

from harness.foreign_suites import PIP, Result, conda_creation, installed, tally, unpacking
from harness.process import ENVIRONMENT
from harness.project import ROOT
from parts.cluster_clients.redis_py import PYTEST

from .common import FILES, RUN_SECS, Trial, Verdict, complaints_about

EXAMPLE = ROOT / "frontends/resp/examples/semantic_search.py"
# In tests/integration: those that need one server, and no further service or package.
TESTS = [
    "test_search_index.py",
    "test_async_search_index.py",
    "test_bulk_operations.py",
    "test_field_modifier_ordering_integration.py",
    "test_flow.py",
    "test_flow_async.py",
    "test_key_separator_handling.py",
    "test_multi_prefix.py",
    "test_skip_decode_fields_integration.py",
    "test_stopwords_integration.py",
    "test_unf_noindex_integration.py",
    "test_withsuffixtrie_integration.py",
    "test_query.py",
    "test_aggregation.py",
    "test_multi_field_sorting_integration.py",
    "test_search_results.py",
    "test_text_query_weights_integration.py",
    "test_hybrid.py",
    "test_no_proactive_module_checks.py",
    "test_message_history.py",
    "test_role_filter_get_recent.py",
    "test_semantic_router.py",
    "test_migration_v1.py",
    "test_async_migration_v1.py",
    "test_llmcache.py",
    "test_embedcache.py",
]
MARKS = "not requires_cluster and not requires_api_keys"
DOWNLOAD = (
    "from sentence_transformers import SentenceTransformer as load; [load(name.strip()) for name in open('models.txt')]"
)


def install(cache: Path) -> Path:
    folder = cache / "redisvl"
    conda = FILES / "conda.txt"
    packages = FILES / "redisvl-and-langchain.txt"
    sdist = FILES / "redisvl.txt"
    return installed(
        folder,
        [conda, PYTEST, packages, sdist, FILES / "models.txt"],
        # The PyTorch of PyPI brings gigabytes of CUDA along.
        conda_creation(folder / "conda", conda),
        ["conda/bin/python", "-m", "venv", "--system-site-packages", "."],
        [*PIP, "install", "--requirement", PYTEST.name, "--requirement", packages.name],
        *unpacking("redisvl", sdist),
        ["env", f"HF_HUB_CACHE={folder / 'models'}", "bin/python", "-c", DOWNLOAD],
    )


def failed_if_skipped(result: Result) -> Result:
    """Many tests skip themselves when a command fails."""
    if result.outcome != "skipped":
        return result
    return dataclasses.replace(result, outcome="failed", message=f"it skips itself: {result.message}")


@dataclass(frozen=True)
class Installation:
    folder: Path

    @property
    def variables(self) -> dict[str, str]:
        models = str(self.folder / "models")
        # The namespace reaches no hub.
        return {
            "HF_HUB_CACHE": models,
            "SENTENCE_TRANSFORMERS_HOME": models,
            "HF_HUB_OFFLINE": "1",
            "OMP_NUM_THREADS": "1",
        }

    def run_tests(self, trial: Trial) -> Verdict:
        arguments = [*(f"tests/integration/{file}" for file in TESTS), "-m", MARKS, "-p", "setting_of_redisvl"]
        with trial.serving() as server:
            results = trial.pytest("redisvl", self.folder, server, arguments, self.variables)
        results = [failed_if_skipped(result) for result in results]
        return Verdict([f"redisvl: {tally(results)}"], complaints_about("redisvl", results, is_whole=not trial.match))

    def run_example(self, trial: Trial) -> Verdict:
        print("== example", flush=True)
        with trial.serving() as server:
            command = [str(self.folder / "bin/python"), str(EXAMPLE), f"redis://{server}"]
            ran = subprocess.run(command, env=ENVIRONMENT | self.variables, timeout=RUN_SECS, check=False)
        return Verdict([], [f"{EXAMPLE.name} has ended with {ran.returncode}"] if ran.returncode else [])
