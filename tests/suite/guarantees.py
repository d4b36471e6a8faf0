"""The tests that check each guarantee of docs/concepts/guarantees.md in the plain suite. guarantees.txt lists the others.

"PROGRAM: CASE" adds one case of a program that is too slow to run whole. A name alone is a program that the plain suite runs whole.
test_selection.py checks that no guarantee is missing, and that the plain suite runs each of these."""

import pathlib

GUARANTEES = {
    "1": ["kill9", "e2e_scenarios_backup: what_was_confirmed_before_is_in_a_copy_that_starts"],
    "2": ["kill9", "worker_table_sample"],
    "3": ["e2e_scenarios_life: rekuest_05_a_worker_that_dies_safe_runs_again_never_is_lost",
          "e2e_scenarios_life: rekuest_05_never_over_a_restart_the_same_session_goes_on_and_another_does_not"],
    "4": ["e2e_workers", "e2e_scenarios_outcomes: python_tells_the_outcome_and_sends_nothing_later"],
    "4a": ["e2e_scenarios_outbox", "e2e_scenarios_outbox_faults: a_full_queue_keeps_its_order_and_stops_no_other",
           "e2e_scenarios_outbox_faults: another_store_is_refused_until_the_outbox_is_rebound"],
    "5": ["e2e_scenarios_life: the_four_timeouts_and_the_warning_before_them",
          "e2e_scenarios_life: rekuest_03_a_silent_worker_is_overruled_at_the_deadline_also_after_a_restart"],
    "6": ["e2e_scenarios_routing: a_fail_fast_task_is_refused_where_nobody_could_take_it"],
    "7": ["ledger", "e2e_scenarios_queues: who_has_few_tasks_does_not_wait_for_who_has_many"],
    "7a": ["e2e_scenarios_groups: a_task_starts_when_those_it_comes_after_are_done_over_kill_9",
           "e2e_scenarios_groups: a_callback_runs_once_when_the_last_member_is_done_over_kill_9"],
    "7b": ["test_shard_schedule", "e2e_scenarios_schedule: no_time_is_fired_twice_over_a_kill"],
    "8": ["e2e_workers", "e2e_scenarios_life: rekuest_07_split_brain_one_identity_one_session"],
    "9": ["ledger", "worker_table_sample", "e2e_scenarios_directory: vlm_v10_a_holder_that_dies_with_the_call_in_work"],
    "9a": ["e2e_scenarios_py_steps", "compat_store"],
    "10": ["test_shard_memory", "e2e_attack: memory_stays_under_its_cap_while_tasks_are_settled"],
    "10a": ["test_log_space", "e2e_store"],
    "11": ["test_shard_damage", "e2e_store"],
    "11a": ["test_state_histories", "compat_store"],
    "11b": ["e2e_scenarios_rewind: every_kind_of_copy_skips_and_the_original_does_not"],
    "12": ["e2e_scenarios_permissions", "e2e_scenarios_erasure: a_namespace_that_is_given_limits_every_search_and_change",
           "e2e_scenarios_erasure: marked_bytes_leave_every_node_or_the_node_is_named"],
    "12a": ["test_blob_index", "e2e_scenarios_blobs"],
    "13": ["e2e_scenarios_cluster", "e2e_scenarios_repair: every_node_is_damaged_and_no_task_is_lost",
           "e2e_scenarios_members: the_last_node_goes_on_and_old_ones_stay_out"],
    "13a": ["e2e_scenarios_cells: a_cell_refuses_other_namespaces_and_names_their_owner",
            "e2e_scenarios_cells: a_namespace_moves_with_all_that_it_has_and_each_side_drops_the_rest",
            "e2e_scenarios_cells: wrong_and_stale_copies_are_refused"],
    "14": ["e2e_scenarios_http", "e2e_scenarios_gateway_guard: the_gateway_lends_nobody_its_rights"],
}


def named_cases() -> dict[str, list[str]]:
    """The single cases, by their program."""
    cases: dict[str, list[str]] = {}
    for entries in GUARANTEES.values():
        for entry in entries:
            program, _, case = entry.partition(": ")
            if case:
                cases.setdefault(program, []).append(case)
    return cases


def listed_tests() -> dict[str, list[str]]:
    """The tests of guarantees.txt, as "PATH" or "PATH: NAME", by their guarantee or failure."""
    listed: dict[str, list[str]] = {}
    title = ""
    for line in pathlib.Path(__file__).with_suffix(".txt").read_text().splitlines():
        text = line.partition("#")[0].strip()
        if not text:
            continue

        if line[0].isspace():
            listed[title].append(text)
        else:
            title = text
            listed.setdefault(title, [])
    return listed
