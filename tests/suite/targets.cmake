# Two targets that build less than everything.
#
# script_programs is what a test script can start: all but the unit tests, the corpus replays and the simulator. Its file has the
# digests of those programs, so it changes exactly if one of them does.
#
# sanitized_unit_tests is what the commit suite needs of the ASan build: the unit tests except the large ones, the corpus replays, and
# the programs of the conformance test.
add_custom_target(sanitized_unit_tests)
add_dependencies(sanitized_unit_tests hillockd hillock schemas certs every_call)

set(script_targets schemas certs)
set(script_files "")
get_directory_property(folders SUBDIRECTORIES)
foreach(folder ${folders})
  get_directory_property(targets DIRECTORY ${folder} BUILDSYSTEM_TARGETS)
  foreach(target ${targets})
    get_target_property(excluded ${target} EXCLUDE_FROM_ALL)
    get_target_property(type ${target} TYPE)

    if(excluded OR target IN_LIST large_unit_tests OR target MATCHES "^(sim|sim_broker|broker_cost)$")
      continue()
    elseif(target MATCHES "^(test|replay|fuzz)_")
      add_dependencies(sanitized_unit_tests ${target})
    else()
      list(APPEND script_targets ${target})
      if(type MATCHES "^(EXECUTABLE|(SHARED|MODULE|STATIC)_LIBRARY)$")
        list(APPEND script_files $<TARGET_FILE:${target}>)
      endif()
    endif()
  endforeach()
endforeach()

add_custom_command(OUTPUT script_programs.sha256
  COMMAND ${CMAKE_COMMAND} -E sha256sum ${script_files} > script_programs.sha256
  DEPENDS ${script_targets} ${script_files})
add_custom_target(script_programs ALL DEPENDS script_programs.sha256)
