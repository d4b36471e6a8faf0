# Chooses the functions of the minimal library, and writes their names to ${exports}. The linker then keeps the code that they reach.
# docs/start/install.md has the same list for users.
set(kept_headers hillock.h hillock_blob.h hillock_steps.h)
# The other headers are about administration and bridges. Producers and workers need these of their functions too.
set(kept hlk_set_timeout hlk_task_cancel hlk_task_cancel_tree hlk_group_members hlk_broker hlk_broker_open hlk_principal hlk_person
  hlk_credentials_left_ms hlk_retry_after_ms hlk_cluster_urls hlk_fingerprint)

set(omitted "")
foreach(header ${headers})
  file(READ ${header} text)
  string(REGEX MATCHALL "\nHLK_(API|FIT) [^(;]+\\(" declarations "${text}")
  list(TRANSFORM declarations REPLACE "^.*[ *\n](hlk_[a-z0-9_]+)\\($" "\\1" OUTPUT_VARIABLE functions)
  if(header IN_LIST kept_headers)
    list(APPEND kept ${functions})
  else()
    list(APPEND omitted ${functions})
  endif()
endforeach()

list(TRANSFORM kept APPEND _sized OUTPUT_VARIABLE kept_sized) # see hillock_sized.h
list(REMOVE_ITEM omitted ${kept} ${kept_sized})
string(JOIN "\n" names ${kept} ${kept_sized})
file(CONFIGURE OUTPUT ${exports} CONTENT "${names}\n")

# If a program calls an omitted function NAME, GNU ld prints the section .gnu.warning.NAME before its "undefined reference".
set(warning ${CMAKE_CURRENT_BINARY_DIR}/omitted.txt)
file(CONFIGURE OUTPUT ${warning} CONTENT "this libhillock is the minimal build, which has no administration and no bridges")
set(link_warnings "")
foreach(function ${omitted})
  set(section .gnu.warning.${function}) # without `exclude`, lld would copy it into the program
  list(APPEND link_warnings --add-section ${section}=${warning} --set-section-flags ${section}=exclude,readonly)
endforeach()
