find_library(JANSSON jansson REQUIRED)
file(GLOB sources CONFIGURE_DEPENDS main.c cmd/*.c bench/bench_*.c bench/hist.c)
# Of objects, not of the archive: the commands also use what wire/ keeps inside.
add_executable(hillock ${sources} ${client_objects})
target_link_libraries(hillock PRIVATE hillock_json_schema Threads::Threads ${CLIENT_TLS_LIBRARIES} ${JANSSON} m)
set_target_properties(hillock PROPERTIES LINKER_LANGUAGE C RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
