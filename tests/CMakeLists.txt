# Defines and labels the tests. tests/suite/parts.py says which of them each part of tools/check.sh runs.
# tests/unit/test_NAME.c is one cmocka program each; it may include any folder. tests/sim holds the simulated world.
find_library(CMOCKA cmocka REQUIRED)

# Names the programs, files and folders that a compiled test uses, or that a script uses without naming them. tools/check.sh builds these
# programs for the test, and repeats the test when one of them changes. So if you compile a path into a test, also name it here.
function(test_uses test)
  set_property(TEST ${test} APPEND PROPERTY REQUIRED_FILES ${ARGN})
endfunction()

file(GLOB sim_sources CONFIGURE_DEPENDS sim/*.c)
if(sim_sources)
  add_library(sim STATIC ${sim_sources})
  target_link_libraries(sim PUBLIC hillock_broker)
endif()
# tests/schemas/NAME.fbs as flatc sees them: NAME.bfbs, a payload of two, and the generated verifier of the one with everything in it.
find_program(FLATC flatc REQUIRED)
file(GLOB schema_sources CONFIGURE_DEPENDS schemas/*.fbs)
set(schemas ${CMAKE_CURRENT_BINARY_DIR}/schemas)
set(compiled ${schemas}/kitchen_generated.h ${schemas}/kitchen.bin ${schemas}/job_base.bin ${schemas}/job_300.bin)
foreach(source ${schema_sources})
  get_filename_component(name ${source} NAME_WE)
  list(APPEND compiled ${schemas}/${name}.bfbs)
endforeach()
set(kitchen ${CMAKE_CURRENT_SOURCE_DIR}/schemas/kitchen)
set(job ${CMAKE_CURRENT_SOURCE_DIR}/schemas/job_base)
add_custom_command(
  OUTPUT ${compiled}
  COMMAND ${FLATC} --binary --schema --bfbs-builtins -o ${schemas} ${schema_sources}
  COMMAND ${FLATC} --cpp --cpp-std c++11 -o ${schemas} ${kitchen}.fbs
  COMMAND ${FLATC} --binary -o ${schemas} ${kitchen}.fbs ${kitchen}.json
  COMMAND ${FLATC} --binary -o ${schemas} ${job}.fbs ${job}.json
  COMMAND ${FLATC} --binary -o ${schemas} ${job}.fbs ${CMAKE_CURRENT_SOURCE_DIR}/schemas/job_300.json
  DEPENDS ${schema_sources} ${kitchen}.json ${job}.json schemas/job_300.json)
add_custom_target(schemas DEPENDS ${compiled})

# The certificates of all tests of TLS; made anew where the script changes.
set(certs ${CMAKE_CURRENT_BINARY_DIR}/certs)
add_custom_command(OUTPUT ${certs}/done
  COMMAND ${CMAKE_COMMAND} -E rm -rf ${certs}
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/tls/make_certs.sh ${certs}
  DEPENDS tls/make_certs.sh tls/old_ocsp.py)
add_custom_target(certs DEPENDS ${certs}/done)

set(slower 1) # so many times fewer seeds
if(HILLOCK_SANITIZE)
  set(slower 8)
endif()
file(GLOB_RECURSE unit_tests CONFIGURE_DEPENDS unit/test_*.c)
if(NOT HILLOCK_HAS_S3)
  list(FILTER unit_tests EXCLUDE REGEX "/test_s3_sign\\.c$")
endif()
foreach(test ${unit_tests})
  get_filename_component(name ${test} NAME_WE)
  # A program has the client library or the broker in it: their inner names are their own and may be the same.
  add_executable(${name} ${test} $<TARGET_OBJECTS:hillock_wire>)
  if(name MATCHES "^test_(client|tools)")
    target_sources(${name} PRIVATE $<TARGET_OBJECTS:hillock_objects> $<TARGET_OBJECTS:hillock_client_tls_objects>)
    target_link_libraries(${name} PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES} ${CMOCKA} m)
  else()
    target_link_libraries(${name} PRIVATE $<TARGET_NAME_IF_EXISTS:sim> hillock_broker Threads::Threads ${CMOCKA})
  endif()
  if(NOT name MATCHES "_(histories|damage|nemesis|search|faults|growth|neighbours|model|blob_s3|blob_local_disk|cron)$")
    target_compile_options(${name} PRIVATE -O0 -U_FORTIFY_SOURCE) # optimizing a short test takes longer than running it
  endif()
  set(uses $<TARGET_FILE:${name}>)
  if(name MATCHES "schema|types|schedule|histories")
    target_compile_definitions(${name} PRIVATE SCHEMAS="${schemas}")
    add_dependencies(${name} schemas)
    list(APPEND uses ${CMAKE_CURRENT_SOURCE_DIR}/schemas)
  endif()
  if(name MATCHES "_tls")
    if(NOT HILLOCK_TLS)
      set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ON)
      continue()
    endif()
    target_compile_definitions(${name} PRIVATE CERTS="${certs}" HILLOCK_WOLFSSL)
    add_dependencies(${name} certs)
    list(APPEND uses ${CMAKE_CURRENT_SOURCE_DIR}/tls)
  endif()
  if(name MATCHES "_blob_s3")
    if(NOT HILLOCK_HAS_S3)
      set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ON)
      continue()
    endif()
    target_compile_definitions(${name} PRIVATE S3_SERVER="${CMAKE_CURRENT_SOURCE_DIR}/e2e/s3_server.py" CERTS="${certs}")
    add_dependencies(${name} certs)
    list(APPEND uses ${CMAKE_CURRENT_SOURCE_DIR}/tls ${CMAKE_CURRENT_SOURCE_DIR}/e2e/s3_server.py)
  endif()
  if(name MATCHES "_(histories|damage|nemesis)$")
    target_compile_definitions(${name} PRIVATE SLOWER=${slower})
  endif()
  if(name MATCHES "_json_text$")
    target_link_libraries(${name} PRIVATE jansson)
  endif()
  if(name MATCHES "^test_client_live")
    target_compile_definitions(${name} PRIVATE HILLOCKD="$<TARGET_FILE:hillockd>")
    add_dependencies(${name} hillockd)
    list(APPEND uses $<TARGET_FILE:hillockd>)
  endif()
  if(name MATCHES "_(codec|frame|reserved|step_cases)$")
    target_compile_definitions(${name} PRIVATE SOURCE_DIR="${PROJECT_SOURCE_DIR}")
    list(APPEND uses ${CMAKE_CURRENT_SOURCE_DIR}/golden ${CMAKE_CURRENT_SOURCE_DIR}/steps/cases.txt ${PROJECT_SOURCE_DIR}/docs/protocol.md)
  endif()
  if(name STREQUAL "test_lease_verdicts")
    target_compile_definitions(${name} PRIVATE SOURCE_DIR="${PROJECT_SOURCE_DIR}")
    list(APPEND uses ${CMAKE_CURRENT_SOURCE_DIR}/unit/broker/lease_verdicts.txt)
  endif()
  add_test(NAME ${name} COMMAND ${name})
  test_uses(${name} ${uses})
  set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77) # what it needs is not there; it has said what
  set_tests_properties(${name} PROPERTIES LABELS unit)
  if(name MATCHES "^test_(client|mock|producer|worker)")
    set_tests_properties(${name} PROPERTIES LABELS "unit;client")
    list(APPEND thread_tests ${name})
  elseif(name MATCHES "^test_(blob_s3|io_os|io_os_file|io_os_splice|io_epoll)$")
    set_tests_properties(${name} PROPERTIES LABELS "unit;threads")
    list(APPEND thread_tests ${name})
  endif()
endforeach()
# These measure growth, search large spaces or fill limits. The commit suite runs them without sanitizers,
# and the full suite with them.
set(large_unit_tests test_shard_growth test_shard_neighbours test_raft_search test_tasks_model test_shard_history test_shard_hold
  test_tasks_verify test_shard_admission test_shard_audit test_shard_task_types test_shard_results_on_disk test_flow_bursts)
set(large_unit_tests ${large_unit_tests} PARENT_SCOPE)
set_property(TEST ${large_unit_tests} APPEND PROPERTY LABELS large)
file(GLOB public_headers ${PROJECT_SOURCE_DIR}/clientlib/hillock*.h)
add_custom_command(OUTPUT every_call.inc
  COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/unit/client/every_call.py ${PROJECT_SOURCE_DIR}/clientlib every_call.inc
  DEPENDS unit/client/every_call.py ${public_headers})
add_custom_target(every_call DEPENDS every_call.inc) # the linter needs it too
add_dependencies(test_client_live_every every_call)
target_include_directories(test_client_live_every SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
# What ThreadSanitizer looks at: the library that foreign programs use from several threads, and helper threads.
add_custom_target(thread_tests DEPENDS ${thread_tests})

# Style as a test: one script for each rule.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
foreach(rule pinned_wordings include_layers kernel_calls text_rules public_headers global_state docs_complete quoted_messages plain_words
    error_codes why_kinds frozen planted_apply python_ranks versions private_names lease_owner oldest_compiler)
  add_test(NAME tidy_${rule} COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/tidy/${rule}.py ${PROJECT_BINARY_DIR})
  set_tests_properties(tidy_${rule} PROPERTIES LABELS tidy)
endforeach()
add_test(NAME tidy_generated COMMAND Python3::Interpreter -B ${PROJECT_SOURCE_DIR}/tools/generate.py --check ${PROJECT_BINARY_DIR})
set_tests_properties(tidy_generated PROPERTIES LABELS tidy)
foreach(name verdicts selection memory release_record demo_build tool_versions)
  add_test(NAME suite_${name} COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/suite/test_${name}.py)
  set_tests_properties(suite_${name} PROPERTIES LABELS tidy)
endforeach()
# The rules by which tools/compare.sh judges.
add_test(NAME compare_verdicts COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/compare/scenarios/test_verdict.py)
add_test(NAME compare_marks COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/compare/benchmark/test_rules.py)
set_tests_properties(compare_verdicts compare_marks PROPERTIES LABELS tidy)

# The generated C codec against Python's, and its generator.
add_executable(codec_reencode codec/reencode.c $<TARGET_OBJECTS:hillock_wire>)
target_link_libraries(codec_reencode PRIVATE Threads::Threads)
add_test(NAME codec_fields COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/codec/test_fields.py $<TARGET_FILE:codec_reencode>)
test_uses(codec_fields $<TARGET_FILE:codec_reencode> ${PROJECT_SOURCE_DIR}/clientlib/python ${PROJECT_SOURCE_DIR}/tools/generators
  ${PROJECT_SOURCE_DIR}/wire/schema/hillock.fbs)
if(NOT HILLOCK_SANITIZE)
  add_test(NAME codec_generator
    COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/codec/test_generator.py ${FLATC} ${CMAKE_CXX_COMPILER})
  test_uses(codec_generator ${PROJECT_SOURCE_DIR}/wire ${PROJECT_SOURCE_DIR}/tools/generators)
endif()

# What a user builds asks for nothing that only tests need.
add_test(NAME user_build COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/install/test_user_build.py ${PROJECT_SOURCE_DIR})
add_test(NAME setup COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/install/test_setup.py ${PROJECT_SOURCE_DIR})
set_tests_properties(user_build setup PROPERTIES LABELS install)

# The installed files, used as a stranger would.
if(NOT HILLOCK_SANITIZE)
  add_test(NAME install COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/install/test_install.py ${PROJECT_BINARY_DIR})
  add_test(NAME embedded COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/install/test_embedded.py ${PROJECT_BINARY_DIR})
  add_test(NAME musl COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/install/test_musl.py ${PROJECT_BINARY_DIR})
  add_test(NAME unload COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/install/test_unload.py ${PROJECT_BINARY_DIR})
  set_tests_properties(install unload PROPERTIES LABELS install)
  set_tests_properties(embedded musl PROPERTIES LABELS platforms TIMEOUT 1800)
  set_tests_properties(musl PROPERTIES SKIP_RETURN_CODE 77)
endif()

# The code blocks of the manual. Its C programs are built without sanitizers.
if(NOT HILLOCK_SANITIZE)
  set(manual Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/manual.py ${PROJECT_BINARY_DIR})
  file(GLOB slow_pages CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/docs/guides/go*.md ${PROJECT_SOURCE_DIR}/docs/guides/typescript*.md)
  add_test(NAME manual COMMAND ${manual} --except ${slow_pages})
  add_test(NAME manual_go_typescript COMMAND ${manual} ${slow_pages})
  set_tests_properties(manual manual_go_typescript PROPERTIES TIMEOUT 1200 COST 100)
endif()

# The TypeScript and Go libraries. They contain no C, so the sanitizer builds leave them out. A first run fills ~/.cache/hillock.
if(NOT HILLOCK_SANITIZE)
  foreach(check node_types node_lint node_tests go_format go_vet go_tests)
    add_test(NAME ${check} COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/toolchains.py ${PROJECT_BINARY_DIR} ${check})
    set_tests_properties(${check} PROPERTIES LABELS languages TIMEOUT 900 COST 100)
  endforeach()
  set_tests_properties(node_types node_lint go_format go_vet PROPERTIES LABELS "languages;tidy")
  foreach(check node_tests go_tests) # their codecs are compared with Python's, by golden/expected.py
    test_uses(${check} ${PROJECT_SOURCE_DIR}/clientlib/python)
  endforeach()
  foreach(program e2e/languages install/test_node_package install/test_go_module)
    get_filename_component(name ${program} NAME)
    add_test(NAME ${name} COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/${program}.py ${PROJECT_BINARY_DIR})
    set_tests_properties(${name} PROPERTIES LABELS languages TIMEOUT 900)
  endforeach()
endif()

# Data, programs and scripts of earlier releases. The first run of old programs builds their release.
if(NOT HILLOCK_SANITIZE)
  set(compat ${CMAKE_CURRENT_SOURCE_DIR}/compat)
  add_test(NAME compat_store COMMAND ${compat}/store.sh ${PROJECT_BINARY_DIR})
  add_test(NAME compat_programs COMMAND ${compat}/programs.sh ${PROJECT_BINARY_DIR})
  add_test(NAME compat_old_programs COMMAND ${compat}/programs.sh ${PROJECT_BINARY_DIR} old)
  set_tests_properties(compat_store compat_programs compat_old_programs PROPERTIES LABELS compat SKIP_RETURN_CODE 77 TIMEOUT 1200)
endif()

# hillockd as its operator meets it: arguments, exit codes, signals, the data directory.
add_test(NAME daemon COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/daemon.py ${PROJECT_BINARY_DIR})
set_tests_properties(daemon PROPERTIES LABELS e2e)

# The whole broker in the simulated world.
file(GLOB simbroker_sources CONFIGURE_DEPENDS simbroker/*.c)
add_executable(sim_broker ${simbroker_sources} $<TARGET_OBJECTS:hillock_wire>)
target_link_libraries(sim_broker PRIVATE sim hillock_broker)
if(HILLOCK_SANITIZE)
  set(sim_seeds 1..8)
else()
  set(sim_seeds 1..20)
endif()
add_test(NAME sim_broker COMMAND sim_broker --seeds ${sim_seeds} --twice 2)
add_test(NAME sim_cluster COMMAND sim_broker --nodes 3 --seeds 1..4 --twice 1)
add_test(NAME sim_slow_links COMMAND sim_broker --nodes 3 --slow-links --seeds 1..4)
add_test(NAME sim_slow_disks COMMAND sim_broker --nodes 3 --slow-disks --seeds 1..7)
add_test(NAME sim_absences COMMAND sim_broker --nodes 3 --absences --seeds 1..6)
add_test(NAME sim_fairness COMMAND sim_broker --fairness --seeds 1..12)
# They take minutes with sanitizers on a busy machine.
set_tests_properties(sim_broker sim_cluster sim_slow_links sim_slow_disks sim_absences sim_fairness PROPERTIES LABELS sim TIMEOUT 900)
foreach(name sim_broker sim_cluster sim_slow_links sim_slow_disks sim_absences sim_fairness)
  test_uses(${name} $<TARGET_FILE:sim_broker>)
endforeach()

# Not a test: what a task costs the broker, on the same world. docs/reference/benchmarks.md says how to read it.
add_executable(broker_cost cost/main.c $<TARGET_OBJECTS:hillock_wire>)
target_link_libraries(broker_cost PRIVATE sim hillock_broker)
target_compile_definitions(broker_cost PRIVATE SCHEMAS="${schemas}")
add_dependencies(broker_cost schemas)

# Real processes, kill -9. The full suite repeats it with more runs.
add_executable(kill9 e2e/kill9.c ${client_objects})
target_link_libraries(kill9 PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})
add_test(NAME kill9 COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/e2e/in_tempdir.sh $<TARGET_FILE:kill9> $<TARGET_FILE:hillockd> @DIR@ --runs 2)
set_tests_properties(kill9 PROPERTIES LABELS e2e)

# The clients of e2e/cluster_faults.py.
add_executable(cluster_ledger e2e/cluster_ledger.c ${client_objects})
target_link_libraries(cluster_ledger PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})

# Not a test: tools/bench/run_all.sh measures beside it. It must keep building, though.
add_executable(idle_workers e2e/idle_workers.c ${client_objects})
target_link_libraries(idle_workers PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})

# Fills and searches the history for e2e/long/long_history.py and tools/bench/history.py.
add_executable(history_load e2e/history_load.c ${client_objects})
target_link_libraries(history_load PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})

# The load and the fast clock of e2e/long/long_size.py.
add_executable(steady_load e2e/steady_load.c ${client_objects})
target_link_libraries(steady_load PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})
add_library(stepped_clock MODULE e2e/stepped_clock.c)
target_link_libraries(stepped_clock PRIVATE ${CMAKE_DL_LIBS})

# Not a test: the broker that tools/bench/history.py measures. It is built only on request.
add_executable(hillockd_timed EXCLUDE_FROM_ALL e2e/turn_clock.c ../broker/daemon/main.c ../broker/daemon/lookup.c
               $<TARGET_OBJECTS:hillock_wire>)
target_link_libraries(hillockd_timed PRIVATE hillock_broker ${CMAKE_DL_LIBS})
target_link_options(hillockd_timed PRIVATE -Wl,--wrap=io_uring_submit_and_get_events)
set_target_properties(hillockd_timed PROPERTIES LINKER_LANGUAGE C)

# Strangers at the door: tests/e2e/attack.py, and tools/bench/flood.sh, which measures what others notice of them.
add_executable(flood e2e/flood.c $<TARGET_OBJECTS:hillock_wire>)

# What the scenarios of events look at from inside one process.
add_executable(events_driver e2e/events_driver.c ${client_objects})
target_link_libraries(events_driver PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})

# What a program sees of a broker: the same of a real one and of mock://.
add_executable(doubles e2e/doubles.c)
target_link_libraries(doubles PRIVATE hillock_static)
set_target_properties(doubles PROPERTIES LINKER_LANGUAGE C)

# A provider made with the library, for the scenarios of workers.
add_executable(directory_driver e2e/directory_driver.c ${client_objects})
target_link_libraries(directory_driver PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})

# Contents and references, sent and held by one process: the scenarios of blobs.
add_executable(blobs_driver e2e/blobs_driver.c ${client_objects})
target_link_libraries(blobs_driver PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})

# hillock as its users meet it: every command, its exit codes and its JSON, against a real broker.
add_test(NAME cli COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/cli.py $<TARGET_FILE:hillock> $<TARGET_FILE:hillockd>
  ${PROJECT_SOURCE_DIR})
set_tests_properties(cli PROPERTIES LABELS e2e)

# Real processes on loopback: a client of its own in Python, the commands, the examples. Each program lists its tests.
set(run_e2e Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/e2e/run.py)
file(GLOB_RECURSE scenarios CONFIGURE_DEPENDS e2e/scenarios_*.py)
list(FILTER scenarios EXCLUDE REGEX "_(tls|blobs_s3)\\.py$") # where those can run is said below
foreach(program workers.py hostile.py store.py examples.py edges.py blobs_kill9.py attack.py conformance.py cluster_faults.py ${scenarios})
  get_filename_component(name ${program} NAME_WE)
  add_test(NAME e2e_${name} COMMAND ${run_e2e} ${name} ${PROJECT_BINARY_DIR})
  set_tests_properties(e2e_${name} PROPERTIES LABELS e2e SKIP_RETURN_CODE 77 TIMEOUT 300
    ENVIRONMENT "HILLOCK_SANITIZE=${HILLOCK_SANITIZE}")
endforeach()
# Its many moves take over three minutes on a busy machine, and longer with sanitizers. Each wait in it has a deadline of its own.
set_tests_properties(e2e_scenarios_cells PROPERTIES TIMEOUT 900 COST 50)
# It is silent for a minute, and moves about a gigabyte.
set_tests_properties(e2e_scenarios_plain_programs PROPERTIES TIMEOUT 900 COST 50)
# Its first run builds release 0.4.0.
set_tests_properties(e2e_scenarios_outbox_schema PROPERTIES TIMEOUT 900)
set_tests_properties(e2e_conformance PROPERTIES TIMEOUT 900)
# The build fails if a verb, a kind of frame or a route has no row in the permission property test.
file(GLOB_RECURSE permission_inputs CONFIGURE_DEPENDS e2e/permissions/permissions_*.py ${PROJECT_SOURCE_DIR}/tools/gateway/*.c)
add_custom_command(OUTPUT permission_rows.stamp
  COMMAND ${run_e2e} permissions_rows ${PROJECT_BINARY_DIR}
  COMMAND ${CMAKE_COMMAND} -E touch permission_rows.stamp
  DEPENDS ${permission_inputs} ${PROJECT_SOURCE_DIR}/wire/schema/hillock.fbs)
add_custom_target(permission_rows ALL DEPENDS permission_rows.stamp)
# Every situation against every way of being a worker.
add_executable(table_worker workers/worker.c ${client_objects})
target_link_libraries(table_worker PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})
add_dependencies(thread_tests table_worker)
set(table_arguments ${PROJECT_BINARY_DIR})
if(HILLOCK_SANITIZE STREQUAL "thread") # the C columns, against the broker of the release preset
  set(table_arguments ${PROJECT_SOURCE_DIR}/build/release --c-worker $<TARGET_FILE:table_worker> "*/c_*")
endif()
set(table Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/workers/table.py ${table_arguments})
add_test(NAME worker_table COMMAND ${table} --part usual)
add_test(NAME worker_table_rest COMMAND ${table} --part rest)
set_tests_properties(worker_table worker_table_rest PROPERTIES LABELS "e2e;threads" TIMEOUT 600 PROCESSORS 2)
# Each starts up to thirty workers for each processor at once, and they share one deadline.
set_tests_properties(worker_table worker_table_rest PROPERTIES RUN_SERIAL TRUE)
if(NOT HILLOCK_SANITIZE)
  add_test(NAME worker_table_sample COMMAND ${table} --part sample)
  set_tests_properties(worker_table_sample PROPERTIES LABELS e2e TIMEOUT 600 COST 100)
endif()
# The shared cases for steps, in each library against a real broker.
add_executable(steps_c_worker steps/c_worker.c)
target_link_libraries(steps_c_worker PRIVATE hillock_static)
set_target_properties(steps_c_worker PROPERTIES LINKER_LANGUAGE C)
set(step_kinds c)
if(NOT HILLOCK_SANITIZE)
  list(APPEND step_kinds python python-threads python-worker node go)
endif()
foreach(kind ${step_kinds})
  string(REPLACE "-" "_" name step_cases_${kind})
  add_test(NAME ${name} COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/steps/run.py ${PROJECT_BINARY_DIR} --kind ${kind})
  set_tests_properties(${name} PROPERTIES LABELS "e2e;step_cases" TIMEOUT 600)
endforeach()
# Random programs with faults. Each of its three checks must also find a planted fault.
set(random_runs Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/steps/random_runs.py ${PROJECT_BINARY_DIR})
add_test(NAME long_step_faults CONFIGURATIONS Long COMMAND ${random_runs} --seeds 1..6)
set_tests_properties(long_step_faults PROPERTIES LABELS long TIMEOUT 1800 PROCESSORS 2)
foreach(check money cancellation messages)
  add_test(NAME long_step_planted_${check} CONFIGURATIONS Long COMMAND ${random_runs} --seeds 2 --kind python --plant ${check})
  set_tests_properties(long_step_planted_${check} PROPERTIES LABELS long TIMEOUT 600)
endforeach()
# Transfers under deploys, deadlines and repairs. The same ledger must find the faults of versions 0.5.0 and 0.6.0.
set(transfers Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/transfers/transfers.py ${PROJECT_BINARY_DIR})
add_test(NAME long_step_transfers CONFIGURATIONS Long COMMAND ${transfers} --seeds 1..2)
add_test(NAME long_step_transfers_released CONFIGURATIONS Long COMMAND ${transfers} --seeds 2 --actions 5 --released)
add_test(NAME long_step_transfers_markers CONFIGURATIONS Long COMMAND ${transfers} --seeds 2 --actions 5 --released 0.6.0)
set_tests_properties(long_step_transfers long_step_transfers_released long_step_transfers_markers
  PROPERTIES LABELS long TIMEOUT 900 SKIP_RETURN_CODE 77)
# The delivery guarantees, judged from the journals of clients in four languages.
add_executable(ledger_peer ledger/peer.c ${client_objects})
target_link_libraries(ledger_peer PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})
set(ledger Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/ledger/ledger.py ${PROJECT_BINARY_DIR})
add_test(NAME ledger COMMAND ${ledger})
add_test(NAME ledger_maintenance COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/ledger/maintenance.py ${PROJECT_BINARY_DIR})
add_test(NAME ledger_moving COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/ledger/moving.py ${PROJECT_BINARY_DIR})
add_test(NAME ledger_renewal COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/ledger/renewal.py ${PROJECT_BINARY_DIR})
set_tests_properties(ledger ledger_maintenance ledger_moving ledger_renewal PROPERTIES LABELS e2e TIMEOUT 600 PROCESSORS 2)
set_tests_properties(ledger_renewal PROPERTIES SKIP_RETURN_CODE 77)
# Six seeds for each test, so that an interrupted run repeats only a few minutes. Two of them at once would starve each other's nodes.
foreach(first RANGE 40 87 6)
  math(EXPR last "${first} + 5")
  add_test(NAME long_ledger_${first} CONFIGURATIONS Long COMMAND ${ledger} --seeds ${first}..${last})
  set_tests_properties(long_ledger_${first} PROPERTIES LABELS long TIMEOUT 1200 RUN_SERIAL ON)
endforeach()
add_test(NAME long_ledger_stalls CONFIGURATIONS Long COMMAND ${ledger} --stalls --seeds 1..2)
add_test(NAME long_ledger_stalls_released CONFIGURATIONS Long COMMAND ${ledger} --stalls --released 0.5.0 --seeds 3..3)
set_tests_properties(long_ledger_stalls long_ledger_stalls_released PROPERTIES LABELS long SKIP_RETURN_CODE 77 TIMEOUT 1200 RUN_SERIAL ON)
add_test(NAME long_ledger_balancer CONFIGURATIONS Long COMMAND ${ledger} --balancer --seeds 1..2)
add_test(NAME long_ledger_way_back CONFIGURATIONS Long COMMAND ${ledger} --way-back --seeds 1..2)
set_tests_properties(long_ledger_balancer long_ledger_way_back PROPERTIES LABELS long SKIP_RETURN_CODE 77 TIMEOUT 1200 RUN_SERIAL ON)
add_test(NAME long_dialing CONFIGURATIONS Long
         COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/ledger/dialing.py ${PROJECT_BINARY_DIR})
set_tests_properties(long_dialing PROPERTIES LABELS long TIMEOUT 600)
# The operator's ledger. These two seeds have every procedure, and leave clients refused by a move and by a full disk.
add_test(NAME long_operations CONFIGURATIONS Long
         COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/ledger/operations.py ${PROJECT_BINARY_DIR} --seeds 13..14)
set_tests_properties(long_operations PROPERTIES LABELS long SKIP_RETURN_CODE 77 TIMEOUT 1200)
# Long scenarios: `ctest -C Long -L long`, or `tools/check.sh long`. long_races is for the build with ThreadSanitizer, and only for it.
file(GLOB long_tests CONFIGURE_DEPENDS e2e/long/long_*.py)
if(HILLOCK_SANITIZE STREQUAL "thread")
  set(long_tests long_races)
else()
  list(FILTER long_tests EXCLUDE REGEX "long_races")
  list(APPEND long_tests power_cut testssl)
endif()
foreach(program ${long_tests})
  get_filename_component(name ${program} NAME_WE)
  add_test(NAME ${name} CONFIGURATIONS Long COMMAND ${run_e2e} ${name} ${PROJECT_BINARY_DIR})
  set_tests_properties(${name} PROPERTIES LABELS long SKIP_RETURN_CODE 77 TIMEOUT 3600)
  if(name MATCHES "^long_(races|arm64|container|kubernetes.*|links|bench_fleet)$") # they need every core, or measure time
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON COST 100)
  endif()
  if(name STREQUAL long_arm64)
    set_tests_properties(${name} PROPERTIES LABELS "long;platforms")
  elseif(name STREQUAL long_raft)
    test_uses(${name} $<TARGET_FILE:test_raft_search>)
  endif()
endforeach()
# The blob scenarios with their bytes in S3.
if(HILLOCK_HAS_S3)
  add_test(NAME e2e_scenarios_blobs_s3 COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/scenarios_blobs_s3.py ${PROJECT_BINARY_DIR})
  set_tests_properties(e2e_scenarios_blobs_s3 PROPERTIES LABELS e2e SKIP_RETURN_CODE 77 TIMEOUT 300
    ENVIRONMENT "HILLOCK_SANITIZE=${HILLOCK_SANITIZE}")
endif()
if(HILLOCK_TLS AND HILLOCK_CLIENT_TLS)
  add_test(NAME e2e_scenarios_tls COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/scenarios_tls.py ${PROJECT_BINARY_DIR})
  # The same failures of workers, all of it over TLS.
  add_test(NAME e2e_workers_tls COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/workers.py ${PROJECT_BINARY_DIR})
  set_tests_properties(e2e_scenarios_tls e2e_workers_tls PROPERTIES LABELS e2e SKIP_RETURN_CODE 77 TIMEOUT 300)
  set_tests_properties(e2e_workers_tls PROPERTIES ENVIRONMENT "HILLOCK_SANITIZE=${HILLOCK_SANITIZE};HILLOCK_E2E_TLS=${certs}")
  add_dependencies(hillockd certs)
elseif(NOT HILLOCK_TLS AND NOT HILLOCK_CLIENT_TLS)
  add_test(NAME e2e_without_tls COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/e2e/without_tls.py ${PROJECT_BINARY_DIR})
  set_tests_properties(e2e_without_tls PROPERTIES LABELS e2e)
endif()
# ThreadSanitizer runs the broker with I/O threads. The command that drives it is that of the release preset.
set_property(TEST e2e_scenarios_io_threads APPEND PROPERTY LABELS threads)
add_dependencies(thread_tests hillockd)
# The longest begin first, so that none of them runs alone at the end.
set_tests_properties(e2e_scenarios_work test_log_faults test_io_os test_state_histories e2e_conformance PROPERTIES COST 100)
