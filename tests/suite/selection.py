"""Turns the arguments of tools/check.sh into the parts, subjects and tests to run."""

import argparse
import collections
import dataclasses
import difflib
import re
import sys
import textwrap

import planted_bugs
import released_scenarios
import tree
from builds import RELEASE, SCRIPT_PROGRAMS, registered, scripts_of
from jobs import Job
from parts import COMMIT, EVERYTHING, FULL, PLAIN, with_arguments, with_cases
from subjects import SUBJECTS, quick_tests, subject_of_file, subject_of_test, subjects_that_run, test_in

# The scripts that take the names of cases as their last arguments. The others would ignore them, or read them as something else.
TAKES_CASES = re.compile(r"tests/(e2e/(run|toolchains|scenarios_\w+)|workers/table)\.py")


@dataclasses.dataclass
class Selection:
    """With parts, the subjects and tests narrow them. Without, the tests run, and the quick tests of the subjects."""

    parts: list[str]
    subjects: list[str]
    tests: dict[str, list[str]]  # each with the cases to run, or with none for all
    is_release: bool
    rerun: bool   # no earlier pass counts
    werror: bool  # asked for; is_strict() has the rule
    changed_since: str | None
    only_list: bool

    def is_quick(self) -> bool:
        return not self.parts

    def needs_only_the_commit_suite(self) -> bool:
        return set(self.parts) <= set(COMMIT)

    def needs_only_the_plain_suite(self) -> bool:
        return not self.is_quick() and set(self.parts) <= set(PLAIN)

    def goes_beyond_the_plain_suite(self) -> bool:
        return not set(self.parts) <= set(PLAIN)

    def is_strict(self) -> bool:
        """Whether a compiler's warning fails the release build. That build then stays strict."""
        return self.werror or self.is_release or self.goes_beyond_the_plain_suite()

    def packages(self) -> str:
        """The argument for tools/setup.sh. Subjects and single tests also lint the files that have changed."""
        if self.needs_only_the_plain_suite():
            return "test"
        return "ci" if self.needs_only_the_commit_suite() else "full"

    def remembers(self) -> bool:
        """Whether a remembered pass counts. A release has a record of its own."""
        return not (self.rerun or self.is_release)

    def describe(self) -> str:
        kinds = {"parts": self.parts, "subjects": self.subjects, "tests": list(self.tests)}
        return "\n".join(f"{kind}: {' '.join(names)}" for kind, names in kinds.items() if names) or "nothing has changed"

    def check_names(self) -> None:
        """The release build must be configured."""
        known = [job.name for job, _ in registered("release")]
        if self.parts:
            known += ["long_races", *(job.name for job in planted_bugs.jobs())]

        for name in self.tests:
            if name not in known:
                refuse_unknown(name, known)

    def narrow(self, jobs: list[Job]) -> list[Job]:
        if not self.subjects and not self.tests:
            return jobs

        chosen = []
        for job in jobs:
            named = self.tests.get(job.test, self.tests.get(job.name))
            if (job.subjects | subjects_that_run(job.test)) & set(self.subjects):
                chosen.append(job)
            elif named and job.test == released_scenarios.TEST:
                continue  # the release may not have these cases; tools/compare.sh runs single ones
            elif named is not None:
                chosen.append(only_cases(job, named))
        return chosen

    def changed_files(self) -> list[str]:
        return tree.changed_files(self.changed_since or "HEAD")

    def quick_jobs(self) -> list[Job]:
        known = {job.name: job for job, _ in registered("release")}
        changed = self.changed_files()

        # One test can run several times with different arguments, so the key has both.
        jobs: dict[tuple[str, ...], Job] = {(name, *cases): only_cases(known[name], cases) for name, cases in self.tests.items()}
        for subject in self.subjects:
            for name, arguments in quick_tests(subject, known):
                jobs.setdefault((name, *arguments), with_arguments(known[name], *arguments))

        # A test that you have changed runs with its subject, even if it is not a quick one.
        for test in map(test_in, changed):
            if test in known and subject_of_test(test) in self.subjects:
                jobs.setdefault((test,), known[test])
        return with_distinct_names([*linters_for(changed, known), *jobs.values()])


def refuse_unknown(name: str, test_names: list[str]) -> None:
    names = [*EVERYTHING, *SUBJECTS, *test_names]
    similar = [other for other in names if other.endswith(f"_{name}")] or difflib.get_close_matches(name, names)
    advice = f"did you mean {' or '.join(similar)}?" if similar else "see tools/check.sh --help"
    sys.exit(f"{name} is no part, subject or test; {advice}")


def only_cases(job: Job, cases: list[str]) -> Job:
    if not cases:
        return job
    if not any(TAKES_CASES.fullmatch(script) for script in scripts_of(job)):
        sys.exit(f"{job.name} cannot run single cases; leave out :{cases[0]}")
    return with_cases(job, cases)


def with_distinct_names(jobs: list[Job]) -> list[Job]:
    """Each job needs a log of its own."""
    seen: collections.Counter[str] = collections.Counter()
    renamed = []
    for job in jobs:
        seen[job.name] += 1
        renamed.append(job if seen[job.name] == 1 else dataclasses.replace(job, name=f"{job.name}_{seen[job.name]}"))
    return renamed


def linters_for(changed: list[str], known: dict[str, Job]) -> list[Job]:
    files = sorted(set(changed) & set(tree.files()))
    jobs = []

    if files:
        # clang-tidy needs the generated headers.
        has_c = any(file.endswith((".c", ".cc")) for file in files)
        generated = [RELEASE / SCRIPT_PROGRAMS, RELEASE / "tests/every_call.inc"] if has_c else []
        jobs.append(Job("lint", [sys.executable, "tests/tidy/lint.py", RELEASE, *files], programs=generated))

    if any(file.startswith("clientlib/go/") for file in files):
        jobs += [known["go_format"], known["go_vet"]]

    typescript = [file.removeprefix("clientlib/node/") for file in files if file.startswith("clientlib/node/") and file.endswith(".ts")]
    if typescript:
        jobs.append(with_arguments(known["node_lint"], *typescript))
    return jobs


def make_parser() -> argparse.ArgumentParser:
    def suite_of(part: str) -> str:
        suites = {"plain": PLAIN, "commit": COMMIT, "full": FULL, "release": EVERYTHING}
        return next(name for name, parts in suites.items() if part in parts)

    parts = [f"  {name:12}{suite_of(name):9}{part.about}" for name, part in EVERYTHING.items()]
    subjects = textwrap.wrap(" ".join(sorted(SUBJECTS)), 100, initial_indent="  ", subsequent_indent="  ")
    parser = argparse.ArgumentParser(
        "tools/check.sh", formatter_class=argparse.RawDescriptionHelpFormatter,
        description="Builds Hillock and tests it. By default it runs the plain suite. .ci/run adds the rest of the commit suite.\n"
                    "A test that has passed runs again only if something that it uses has changed since.",
        epilog="\n".join(["subjects (see tests/README.md):", *subjects, "", "parts, with the first suite that has them:", *parts]))

    parser.add_argument("names", nargs="*", metavar="SUBJECT | TEST[:CASE] | PART",
                        help="run the quick tests of a subject, or one test, and lint the changed files; or run a part. "
                             "Together with parts or a suite, subjects and tests narrow those")
    suites = parser.add_mutually_exclusive_group()
    suites.add_argument("--full", action="store_true", help="run the full suite")
    suites.add_argument("--release", action="store_true",
                        help="run every test, or those that have not ended yet on this clean commit. With parts, run only those")
    suites.add_argument("--changed", metavar="COMMIT",
                        help="run the subjects of the files that differ from COMMIT, and the bugs that are planted in those files")

    passes = parser.add_mutually_exclusive_group()
    passes.add_argument("--rerun", action="store_true", help="use no pass of an earlier run")
    passes.add_argument("--resume", action="store_true", help=argparse.SUPPRESS)  # every run resumes now
    parser.add_argument("--werror", action="store_true", help="fail on a compiler's warning, as every part outside the plain suite does")
    parser.add_argument("--list", action="store_true", help="print the chosen parts and subjects, and run nothing")
    parser.add_argument("--quick", dest="short", action="append_const", const="unit", help=argparse.SUPPRESS)
    parser.add_argument("--long", dest="short", action="append_const", const="long", help=argparse.SUPPRESS)
    return parser


def parse(words: list[str]) -> Selection:
    parser = make_parser()
    arguments = parser.parse_intermixed_args(words)
    names = list(dict.fromkeys(arguments.names + (arguments.short or [])))

    parts = [name for name in names if name in EVERYTHING]
    subjects = [name for name in names if name in SUBJECTS]
    tests: dict[str, list[str]] = {}
    for name in names:
        if name not in parts + subjects:
            test, _, case = name.partition(":")
            runs_whole = test in names
            tests.setdefault(test, []).extend([] if runs_whole else [case])

    if parts and (arguments.full or arguments.changed is not None):
        parser.error("choose the parts in one way: by name, or with --full or --changed")
    if arguments.release and any(tests.values()):
        parser.error("a release records whole tests; run single cases without --release")

    if arguments.release:
        parts = parts or list(EVERYTHING)
    elif arguments.full:
        parts = list(FULL)
    elif arguments.changed is not None:
        subjects = list(dict.fromkeys(subjects + sorted(map(subject_of_file, tree.changed_files(arguments.changed)))))
    elif not names:
        parts = list(PLAIN)

    if arguments.werror and not parts:
        parser.error("--werror needs a suite or a part")
    return Selection(parts, subjects, tests, arguments.release, arguments.rerun, arguments.werror, arguments.changed, arguments.list)
