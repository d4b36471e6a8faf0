# The target commit_suite builds what the commit suite needs of this build. The full suite builds everything.
#
# With sanitizers, that is the unit tests except the large ones, the corpus replays, and the programs of the conformance test.
# Without, it is all the rest.
add_custom_target(commit_suite)
add_dependencies(commit_suite hillockd hillock schemas certs every_call)
get_directory_property(folders SUBDIRECTORIES)
foreach(folder ${folders})
  get_directory_property(targets DIRECTORY ${folder} BUILDSYSTEM_TARGETS)
  foreach(target ${targets})
    get_target_property(excluded ${target} EXCLUDE_FROM_ALL)
    if(excluded)
      continue()
    elseif(NOT target MATCHES "^(test|replay)_" OR target IN_LIST large_unit_tests)
      if(NOT HILLOCK_SANITIZE)
        add_dependencies(commit_suite ${target})
      endif()
    elseif(HILLOCK_SANITIZE)
      add_dependencies(commit_suite ${target})
    endif()
  endforeach()
endforeach()
