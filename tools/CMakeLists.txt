find_library(JANSSON jansson REQUIRED)
file(GLOB sources CONFIGURE_DEPENDS cmd/*.c cmd/*/*.c definitions/*.c bench/bench_*.c bench/hist.c)
add_library(hillock_commands OBJECT ${sources})
target_link_libraries(hillock_commands PUBLIC hillock_json_schema Threads::Threads ${CLIENT_TLS_LIBRARIES} ${JANSSON} m)
# `hillock login` loads libcurl when it needs it, so only the headers are used here.
if(has_curl)
  set_source_files_properties(cmd/login/provider.c PROPERTIES COMPILE_DEFINITIONS HILLOCK_HAS_CURL INCLUDE_DIRECTORIES "${CURL_INCLUDE_DIRS}")
endif()
# Of objects, not of the archive: the commands also use what wire/ keeps inside.
add_executable(hillock main.c ${client_objects})
target_link_libraries(hillock PRIVATE hillock_commands)
set_target_properties(hillock PROPERTIES LINKER_LANGUAGE C RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

# bench/peers.py builds this driver when it needs it.
add_executable(hillock_fleet EXCLUDE_FROM_ALL bench/hillock_fleet.c bench/peer_fleet.c $<TARGET_OBJECTS:hillock_wire>)
target_link_libraries(hillock_fleet PRIVATE ssl crypto)
set_target_properties(hillock_fleet PROPERTIES LINKER_LANGUAGE C RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

# The C worker of bench/retries.py.
add_executable(retries_worker EXCLUDE_FROM_ALL bench/retries/empty.c ${client_objects})
target_link_libraries(retries_worker PRIVATE Threads::Threads ${CLIENT_TLS_LIBRARIES})
set_target_properties(retries_worker PROPERTIES LINKER_LANGUAGE C RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

if(CMAKE_CROSSCOMPILING)
  message(STATUS "without the man page and the shell completion of hillock, because a cross build cannot run it: "
    "`hillock manual` and `hillock completion SHELL` print them on the target machine")
else()
  add_custom_command(TARGET hillock POST_BUILD BYPRODUCTS hillock.1 hillock.bash _hillock hillock.fish VERBATIM
    COMMAND hillock manual > hillock.1
    COMMAND hillock completion bash > hillock.bash
    COMMAND hillock completion zsh > _hillock
    COMMAND hillock completion fish > hillock.fish)
endif()

find_library(MICROHTTPD microhttpd)
find_library(LIBPQ pq)
find_path(LIBPQ_INCLUDE libpq-fe.h PATH_SUFFIXES postgresql pgsql)
if(LIBPQ AND LIBPQ_INCLUDE AND MICROHTTPD)
  file(GLOB sources CONFIGURE_DEPENDS outbox/*.c)
  foreach(name schema drop)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS outbox/${name}.sql)
    file(READ outbox/${name}.sql script HEX)
    string(REGEX REPLACE ".." "0x\\0," script "${script}")
    file(GENERATE OUTPUT outbox_${name}.inc CONTENT "${script}\n")
  endforeach()
  add_executable(hillock-outbox main.c ${sources} ${client_objects})
  target_compile_definitions(hillock-outbox PRIVATE HILLOCK_OUTBOX)
  target_include_directories(hillock-outbox SYSTEM PRIVATE ${LIBPQ_INCLUDE})
  target_include_directories(hillock-outbox PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
  target_link_libraries(hillock-outbox PRIVATE hillock_commands ${LIBPQ} ${MICROHTTPD})
  set_target_properties(hillock-outbox PROPERTIES LINKER_LANGUAGE C RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
  add_dependencies(hillock hillock-outbox)
else()
  message(WARNING "without the outbox relay: it needs libpq and libmicrohttpd; tools/setup.sh build brings them")
endif()

find_library(WSLAY wslay)
find_library(NETTLE nettle)
if(NOT (MICROHTTPD AND WSLAY AND NETTLE))
  message(WARNING "without the gateway: it needs libmicrohttpd, wslay and nettle; tools/setup.sh build brings them")
  return()
endif()
file(GLOB sources CONFIGURE_DEPENDS gateway/*.c gateway/*/*.c)
file(GLOB console CONFIGURE_DEPENDS gateway/console/*.html gateway/console/*.css gateway/console/*.js gateway/console/*.svg)
add_custom_command(OUTPUT console_files.inc DEPENDS ${console} gateway/console.cmake VERBATIM
  COMMAND ${CMAKE_COMMAND} "-DFILES=${console}" -DOUT=console_files.inc -P ${CMAKE_CURRENT_SOURCE_DIR}/gateway/console.cmake)
set_source_files_properties(gateway/console.c PROPERTIES INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR})
add_executable(hillock-gateway main.c ${sources} console_files.inc ${client_objects})
target_compile_definitions(hillock-gateway PRIVATE HILLOCK_GATEWAY)
target_link_libraries(hillock-gateway PRIVATE hillock_commands ${MICROHTTPD} ${WSLAY} ${NETTLE})
set_target_properties(hillock-gateway PROPERTIES LINKER_LANGUAGE C RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
add_dependencies(hillock hillock-gateway)
