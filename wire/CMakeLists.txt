# The C++ behind the codec must not need a C++ run time: see codec.cc.
find_program(FLATC flatc REQUIRED NO_CACHE)
set(generated ${CMAKE_CURRENT_BINARY_DIR}/generated)
add_custom_command(
  OUTPUT ${generated}/hillock_generated.h ${generated}/node_generated.h
  COMMAND ${FLATC} --cpp --cpp-std c++11 -o ${generated} ${CMAKE_CURRENT_SOURCE_DIR}/schema/hillock.fbs
          ${CMAKE_CURRENT_SOURCE_DIR}/schema/node.fbs
  DEPENDS schema/hillock.fbs schema/node.fbs)
file(GLOB sources CONFIGURE_DEPENDS */*.c */*.cc)
list(FILTER sources EXCLUDE REGEX "/wire/tls/[^/]+$|/schema_json_[a-z]+\\.c$")
file(GLOB codec_sources CONFIGURE_DEPENDS msg/codec*.cc)
# Each file of the codec parses the same large header, so they are compiled as one. They all define read_kind and write_kind.
set(whole "")
foreach(source ${codec_sources})
  get_filename_component(name ${source} NAME_WE)
  string(APPEND whole "#define read_kind ${name}_read_kind\n#define write_kind ${name}_write_kind\n"
    "#include \"wire/msg/${name}.cc\"\n#undef read_kind\n#undef write_kind\n")
endforeach()
list(REMOVE_ITEM sources ${codec_sources})
set(codec_sources ${CMAKE_CURRENT_BINARY_DIR}/codec_whole.cc)
file(CONFIGURE OUTPUT ${codec_sources} CONTENT "${whole}")
list(PREPEND sources ${codec_sources}) # it takes longest, so it starts first
add_library(hillock_wire OBJECT ${sources} ${generated}/hillock_generated.h ${generated}/node_generated.h)
set_source_files_properties(msg/msg.c PROPERTIES COMPILE_DEFINITIONS HILLOCK_CLIENT_ONLY=$<BOOL:${HILLOCK_MINIMAL}>)
set_target_properties(hillock_wire PROPERTIES C_VISIBILITY_PRESET hidden) # libhillock.so exports its own interface only
target_include_directories(hillock_wire SYSTEM PRIVATE ${generated})
# Optimised in every build: unoptimised, the unused parts of the library would ask for the run time after all.
set(codec_options -O2 -fno-exceptions -fno-rtti -fno-threadsafe-statics -fno-sized-deallocation -fvisibility=hidden)
if(HILLOCK_MINIMAL)
  list(APPEND codec_options ${optimize_for_size})
endif()
if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
  list(APPEND codec_options -g1) # describing the variables of the templates takes a third of the compile time
endif()
if(HILLOCK_SANITIZE MATCHES "undefined")
  list(APPEND codec_options -fno-sanitize=vptr) # both want type information
  if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    list(APPEND codec_options -fno-sanitize=function)
    if(NOT HILLOCK_FUZZ)
      list(APPEND codec_options -O1 -fsanitize-address-outline-instrumentation) # half the time to compile
    endif()
  endif()
endif()
set_source_files_properties(${codec_sources} PROPERTIES COMPILE_OPTIONS "${codec_options}")

# JSON Schema is for the broker and the command: the client library does without jansson and PCRE2.
if(HILLOCK_PROGRAMS OR HILLOCK_TESTS)
  find_library(JANSSON jansson REQUIRED)
  find_library(PCRE2 pcre2-8 REQUIRED)
  file(GLOB json_sources CONFIGURE_DEPENDS schema/schema_json_*.c)
  add_library(hillock_json_schema STATIC ${json_sources})
  target_link_libraries(hillock_json_schema PUBLIC ${JANSSON} ${PCRE2} m)
endif()

# TLS is a library of its own: what it links (wolfSSL) is only for those who use it. `hillock_wire_tls` is for the broker, `hillock_client_tls` for the
# client library and what is made of it; each is tls_none.c in a build without.
if(HILLOCK_TLS OR HILLOCK_CLIENT_TLS)
  pkg_check_modules(WOLFSSL REQUIRED IMPORTED_TARGET wolfssl>=5.5.4)
  find_path(IPSEC_MB_INCLUDE intel-ipsec-mb.h NO_CACHE) # the library itself is looked for at run time
endif()
function(hillock_add_tls name with)
  if(NOT with)
    add_library(${name}_objects OBJECT tls/tls_none.c)
  else()
    file(GLOB tls_sources CONFIGURE_DEPENDS tls/*.c)
    list(FILTER tls_sources EXCLUDE REGEX "tls_none")
    add_library(${name}_objects OBJECT ${tls_sources})
    target_link_libraries(${name}_objects PUBLIC PkgConfig::WOLFSSL ${CMAKE_DL_LIBS})
    target_compile_definitions(${name}_objects PRIVATE HILLOCK_WOLFSSL $<$<BOOL:${IPSEC_MB_INCLUDE}>:HILLOCK_IPSEC_MB>)
  endif()
  set_target_properties(${name}_objects PROPERTIES C_VISIBILITY_PRESET hidden)
  add_library(${name} STATIC $<TARGET_OBJECTS:${name}_objects>)
  if(with)
    target_link_libraries(${name} PUBLIC PkgConfig::WOLFSSL ${CMAKE_DL_LIBS})
  endif()
endfunction()
hillock_add_tls(hillock_wire_tls ${HILLOCK_TLS})
hillock_add_tls(hillock_client_tls ${HILLOCK_CLIENT_TLS})
