"""The parts of the four suites. What a part runs depends only on the files of the tree.

tests/CMakeLists.txt defines and labels the test programs. This file selects them, and adds the jobs that are not ctest tests."""

import dataclasses
import os
import pathlib
import sys
from collections.abc import Callable

import planted_bugs
import released_scenarios
import tree
from builds import ALONE, CORES, EARLIER_RELEASES, HOUR, RELEASE, SETTINGS, registered, tests
from guarantees import named_cases
from jobs import Job
from subjects import subject_of_file
from tree import ROOT

# One program for each main use and language. The full suite has all the others.
MAIN_SCENARIOS = """daemon cli manual install e2e_workers e2e_store e2e_scenarios_cluster
    e2e_scenarios_blobs e2e_scenarios_events e2e_scenarios_tls e2e_scenarios_permissions e2e_scenarios_http e2e_scenarios_rxon
    worker_table_sample e2e_scenarios_functions e2e_scenarios_py_package e2e_scenarios_celery node_tests go_tests
    compat_store compat_programs ledger e2e_scenarios_py_steps e2e_scenarios_py_tokens e2e_scenarios_outbox step_cases""".split()
FAULT_SCENARIOS = """kill9 e2e_cluster_faults e2e_blobs_kill9 e2e_attack e2e_hostile e2e_scenarios_tls e2e_workers_tls
    e2e_scenarios_relay""".split()
# What can differ between the I/O back ends: faults, the protocol, large transfers, many connections at once, and those between nodes.
BACK_END_SCENARIOS = FAULT_SCENARIOS + """e2e_conformance e2e_store e2e_scenarios_blobs e2e_scenarios_blobs_s3
    e2e_scenarios_bench_fleet e2e_scenarios_cluster""".split()
# Long tests of things that seldom change, and the seeds of the ledger after the first twelve. Only a release runs them.
RELEASE_ONLY = """long_container long_release long_helm long_helm_cells long_helm_outbox long_kubernetes long_kubernetes_cells
    long_ledger_52 long_ledger_58 long_ledger_64 long_ledger_70 long_ledger_76 long_ledger_82""".split()
EPOLL, THREADS = {"HILLOCKD_IO_BACKEND": "epoll"}, {"HILLOCKD_IO_THREADS": "2"}

# Variables that make the full suite longer.
SEEDS = int(os.environ.get("CHECK_SEEDS", 300))
KILLS = int(os.environ.get("CHECK_KILLS", 5))
FUZZ_SECONDS = int(os.environ.get("CHECK_FUZZ_SECONDS", 10))


def main_scenarios() -> list[Job]:
    cases = named_cases()
    single_cases = [with_cases(job, cases[job.name]) for job in tests("release", *cases)]
    return tests("release", *MAIN_SCENARIOS) + single_cases


def with_more_time(jobs: list[Job]) -> list[Job]:
    """The time limits only end a test that hangs. They are set for the release build with a processor for each test."""
    return [dataclasses.replace(job, timeout=3 * job.timeout) for job in jobs]


def remaining() -> list[Job]:
    """The tests of the release build that no other part selects, so a new test runs even if it has no label."""
    elsewhere = {*MAIN_SCENARIOS, "unit", "corpus", "tidy", "sim", "kill9", "long", "platforms", "compat_old_programs"}
    return with_more_time([job for job, labels in registered("release") if not {job.name, *labels} & elsewhere])


def under(environment: dict[str, str], jobs: list[Job], suffix: str = "") -> list[Job]:
    return [dataclasses.replace(job, name=job.name + suffix, environment=job.environment | environment) for job in jobs]


def lint(name: str, files: str, *options: str) -> Job:
    """A linter belongs to the subjects of all its files."""
    return Job(name, [sys.executable, "tests/tidy/lint.py", RELEASE, "--built", *options, files], timeout=HOUR, test="lint",
               subjects=frozenset(map(subject_of_file, tree.files(files))), inputs=lambda: [RELEASE / SETTINGS, *tree.whole_checkout()])


def linters() -> list[Job]:
    folders = sorted({file.partition("/")[0] for file in tree.files() if "/" in file})
    return [lint(f"lint_{folder}", folder) for folder in folders]


def analyzer() -> list[Job]:
    folders = sorted({os.path.dirname(file) for file in tree.files("*.c", "*.cc") if not file.startswith(("tests/", "fuzz/"))})
    return [lint(folder.replace("/", "_"), f":(glob){folder}/*", "--analyzer") for folder in folders]


def with_arguments(job: Job, *arguments: object) -> Job:
    return dataclasses.replace(job, command=[*job.command, *arguments])


def with_cases(job: Job, cases: list[str]) -> Job:
    """These replace any cases that the job had."""
    whole_command = job.command[:len(job.command) - len(job.cases)]
    return dataclasses.replace(job, command=[*whole_command, *cases], cases=cases)


def of_the_back_ends(jobs: list[Job]) -> list[Job]:
    return [dataclasses.replace(job, subjects=frozenset(["io"])) for job in jobs]


def back_end_scenarios() -> list[Job]:
    table = [with_cases(job, ["*/c_*"]) for job in tests("release", "worker_table", "worker_table_rest")]
    return with_more_time(of_the_back_ends(table + tests("release", *BACK_END_SCENARIOS)))


def io_threads() -> list[Job]:
    return under(THREADS, back_end_scenarios() + under(EPOLL, of_the_back_ends(tests("release", *FAULT_SCENARIOS)), "_epoll"))


def crashes() -> list[Job]:
    kill9 = tests("release", "kill9")
    return [*tests("release", "sim", "large"), *kill9, *under(EPOLL | THREADS, kill9, "_epoll_threads")]


def sanitized() -> list[Job]:
    """The scenarios with faults also run on epoll and with I/O threads, where buffers have other owners and lifetimes."""
    faults = of_the_back_ends(tests("asan", "e2e_conformance", *FAULT_SCENARIOS))
    return with_more_time([*tests("asan", "e2e", "sim", "test_log_faults", "large", but=["e2e_conformance"]),
                           *under(EPOLL, faults, "_epoll"), *under(THREADS, faults, "_threads")])


def simulation() -> list[Job]:
    def simulate(name: str, test: str, seeds: int, *options: object) -> Job:
        program = RELEASE / "tests/sim_broker"
        command = [program, "--seeds", f"1..{seeds}", "--jobs", min(CORES, 16), *options]
        return Job(name, command, timeout=HOUR + 10 * seeds, slots=ALONE, test=test, programs=[program], inputs=list)

    [once] = tests("release", "kill9")
    kill9 = [dataclasses.replace(with_arguments(once, "--runs", KILLS), timeout=60 * KILLS)]

    return [simulate("one_node", "sim_broker", SEEDS, "--twice", 20, "--ms", 600),
            simulate("three_nodes", "sim_cluster", (SEEDS + 1) // 2, "--nodes", 3, "--ms", 2000),
            simulate("five_nodes", "sim_cluster", (SEEDS + 5) // 6, "--nodes", 5, "--ms", 2000),
            *kill9, *under(EPOLL, kill9, "_epoll"), *under(THREADS, kill9, "_threads"), *under(EPOLL | THREADS, kill9, "_epoll_threads")]


def fuzzers() -> list[Job]:
    """Each starts from its committed corpus with a fixed seed. An input that fails is saved beside the log."""
    def fuzz(name: str) -> Job:
        found, program = f"build/check/fuzz/{name}", f"build/fuzz/fuzz/fuzz_{name}"
        script = (f"rm -rf {found} && mkdir {found} && {program} -seed=1 -max_total_time={FUZZ_SECONDS} -timeout=20 -rss_limit_mb=3072 "
                  f"-print_final_stats=1 -artifact_prefix={found}- {found} fuzz/corpus/{name}")
        return Job(name, ["sh", "-c", script], timeout=FUZZ_SECONDS + 600, test=f"replay_{name}", programs=[ROOT / program],
                   inputs=lambda: [ROOT / "fuzz/corpus" / name, ROOT / "tests/schemas", ROOT / "tests/tls"])

    return [fuzz(pathlib.Path(file).stem.removeprefix("fuzz_")) for file in tree.files("fuzz/fuzz_*.c", "fuzz/fuzz_*.cc")]


def long() -> list[Job]:
    blobs = tests("release", "e2e_blobs_kill9", "e2e_scenarios_blobs", "e2e_scenarios_blobs_s3")
    long_forms = [dataclasses.replace(job, timeout=HOUR) for job in under({"HILLOCK_E2E_LONG": "1"}, blobs)]
    return long_forms + tests("release", "long", but=["platforms", *RELEASE_ONLY])


def platforms() -> list[Job]:
    build = ROOT / "build/without-tls"
    reduced, ordinary = [build / "hillockd", build / "hillock"], [RELEASE / "hillockd", RELEASE / "hillock"]
    libraries = [ROOT / "build/minimal/clientlib/libhillock.a", RELEASE / "clientlib/libhillock.a"]
    return [*tests("release", "platforms"),
            Job("without_tls", [sys.executable, "tests/e2e/without_tls.py", build], programs=reduced),
            Job("reduced_broker", [sys.executable, "tests/e2e/reduced_broker.py", build], programs=reduced + ordinary),
            Job("minimal_library", [sys.executable, "tests/e2e/minimal_library.py", RELEASE], programs=libraries + ordinary)]


def releases() -> list[Job]:
    return [*with_more_time(tests("release", "compat_old_programs")), Job("grown_structs", ["tests/compat/grown.sh"], timeout=HOUR)]


def fresh() -> list[Job]:
    pages = [Job(suite, ["tests/fresh/root.sh", suite, "tests/fresh/readme.sh"], timeout=HOUR, test="install")
             for suite in ("bookworm", "trixie")]
    services = Job("services", ["tests/fresh/root.sh", "trixie", "tests/fresh/services.sh"], {"FRESH_PACKAGES": "full"}, timeout=HOUR,
                   test="setup")
    return [*pages, services, Job("trixie_tls", ["tests/fresh/tls.sh", "trixie"], timeout=HOUR, test="tls_table")]


@dataclasses.dataclass
class Part:
    about: str
    builds: str
    jobs: Callable[[], list[Job]]
    slots: int = CORES


WAITING = 2 * CORES  # end-to-end tests wait about as long as they compute
MOSTLY_WAITING = 3 * CORES  # the scenarios outside the commit suite wait about twice as long
PLAIN = {
    "main": Part("each guarantee, main use and language, the manual, and released programs and data", "release", main_scenarios, WAITING),
    "unit": Part("unit tests and the fuzzers' corpora", "release",
                 lambda: tests("release", "unit", "corpus", but=["large"]), WAITING),
    "crashes": Part("a few simulator seeds, the large unit tests, and kill -9 on both I/O back ends", "release", crashes),
}
COMMIT = PLAIN | {
    "style": Part("linters, type checkers and style rules", "release", lambda: linters() + tests("release", "tidy")),
    "asan-unit": Part("unit tests, corpora and protocol conformance under ASan and UBSan", "asan",
                      lambda: under({"LOG_FAULTS_STRIDE": "11"}, tests("asan", "unit", "corpus", "e2e_conformance", but=["large"])),
                      WAITING),
}
FULL = COMMIT | {
    "scenarios": Part("all other scenarios and installation tests", "release", remaining, MOSTLY_WAITING),
    "epoll": Part("the scenarios that depend on I/O, on epoll", "release", lambda: under(EPOLL, back_end_scenarios()), MOSTLY_WAITING),
    "io-threads": Part("the same with I/O threads, and those with faults also on epoll", "release", io_threads, MOSTLY_WAITING),
    "asan": Part("all scenarios, the simulator and every log fault under ASan and UBSan", "asan", sanitized, CORES + 1),
    "tsan": Part("the client library, helper threads and I/O threads under TSan", "release tsan",
                 lambda: tests("tsan", "client", "threads", "long_races"), CORES + 1),
    "analyzer": Part("clang's static analyzer, on the product", "release", analyzer),
    "fuzz": Part(f"each fuzzer for {FUZZ_SECONDS} s", "fuzz", fuzzers),
    "simulation": Part("many simulator seeds with 1, 3 and 5 nodes, and more kill -9", "release", simulation),
    "releases": Part("the binaries of each release against this build", f"release {EARLIER_RELEASES}", releases),
    "compare": Part("the newest release's own scenarios against this build", "release", released_scenarios.jobs, MOSTLY_WAITING),
    "long": Part("long scenarios: upgrades, limits, large sizes, other people's software", "release", long, WAITING),
}
EVERYTHING = FULL | {
    "planted": Part("each planted bug must fail its test", "", planted_bugs.jobs),
    "platforms": Part("reduced builds, inside another project, musl and arm64", "release without-tls minimal", platforms),
    "fresh": Part("the README and the tutorials on a new Debian 12 and 13, and the tests' packages and the TLS table on 13", "", fresh),
    "seldom": Part("containers, the chart, the release's files, and more seeds of the ledger", "release",
                   lambda: tests("release", *RELEASE_ONLY), WAITING),
}
