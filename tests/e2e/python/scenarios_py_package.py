"""The Python package loads the pickles of its releases, and reads durations and sizes as the C programs do.

Usage: run.py scenarios_py_package BUILD_DIR [TEST...]"""

import importlib
import pathlib
import pickle
import re
from fractions import Fraction

from broker import WAIT_S, equal, main
from package import ROOT, hillock

units, command = importlib.import_module("hillock._units"), importlib.import_module("hillock.__main__")
PARSERS = {"SIZE": units.parse_size, "MS": units.parse_duration}
# The names in private modules that a pickle of 0.2.0 or 0.3.0 can hold.
PICKLED_NAMES = {
    "_arguments": "WrongArguments", "_batch_function": "BatchFunction", "_batching": "Batching", "_blobs": "Blob", "_hooks": "current_task",
    "_job": "Context", "_live": "Event Holder", "_loop": "End Stream", "_methods": "Bound make", "_pickling": "by_name with_options",
    "_policy": "RetryPolicy", "_queue_admin": "Demand KeyLimit KeyState QueueLimits", "_shared": "Shared close", "_structures": "structure",
    "_task_admin": "Changes", "_task_records": "FailedAttempt Reason ScheduleRecord SearchResult TaskRecord", "_tasks": "Update"}


def released_names_load_and_are_still_written(_):
    """So processes of a release and of this version can exchange pickles in both directions."""
    for module, names in PICKLED_NAMES.items():
        for name in names.split():
            released = f"chillock.{module}\n{name}\n".encode()
            equal(pickle.dumps(pickle.loads(released + b"."), 0)[:len(released)], released, "the name in a new pickle")


def double(x: int) -> int:
    return 2 * x


def pickles_of_release_0_2_work(_):
    """It has pickled `double` as a registered function, the result of `find` for it, its first task, and an error.

    The pickles of later releases are in tests/compat."""
    function, remote, task, error = pickle.loads(pathlib.Path(__file__).with_name("0.2.0.pickle").read_bytes())
    app = hillock.App("shop", url="mock://pickles")
    app.register(double)
    with app:
        first = remote.submit(2)
        equal((first.id, task.result(WAIT_S), function.submit(3).result(WAIT_S)), (1, 4, 6), "the results")
    hillock.close()
    equal((type(error), error.text), (hillock.Permanent, "no"), "the error")


def c_examples(test):
    source = (ROOT / "tests/unit/test_units.c").read_text().split(f"void {test}(")[1].split("(void)state")[0]
    examples = re.findall(r'\{ UNIT_(SIZE|MS), "(.*?)", (.*?) \}', source)
    assert len(examples) > 20, examples
    return examples


def durations_and_sizes_are_read_as_in_c(_):
    for kind, text, value in c_examples("test_notations_of_people_are_read"):
        number, _, shift = value.replace("UINT64_MAX", str(2**64 - 1)).replace("ull", "").partition(" << ")
        equal(PARSERS[kind](text), int(number) << int(shift or 0), text)
    # C refuses these too, but the options of `python -m hillock worker` have always accepted them.
    accepted = {"0.3k": Fraction("307.2"), "0.5ms": Fraction("0.5"), "17179869184G": 1 << 64}
    for kind, text, _ in c_examples("test_refusals_say_what_is_expected"):
        equal(PARSERS[kind](text), accepted.get(text), text)


def released_spellings_keep_their_values(_):
    for option, values in {"grace": {"0": 0, "2.5": 2.5, "0.5ms": 0.0005, "3s": 3, "2m": 120, "1h": 3600},
                           "max_memory": {"500m": 500 << 20, "2 Gi": 2 << 30, "1kB": 1024, "1.5MIB": 3 << 19, "0.0001k": 1}}.items():
        for text, value in values.items():
            equal(vars(command._parser().parse_args(["worker", "a:b", f"--{option.replace('_', '-')}", text]))[option], value, text)
    with hillock.blocking.Client("mock://rates") as client:
        for text, shown in {"5/10s": "5/10s", "1/sec": "1/s", "1/060second": "1/min", "2/m": "2/min", "2/90minute": "2/90min",
                            "3/24hour": "3/d", "4/day": "4/d", "0": "off"}.items():
            client.set_queue("q", rate=text)
            equal(client.limits("q").rate, shown, text)


main([released_names_load_and_are_still_written, pickles_of_release_0_2_work, durations_and_sizes_are_read_as_in_c,
      released_spellings_keep_their_values])
