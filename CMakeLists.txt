cmake_minimum_required(VERSION 3.25...4.4)
project(hillock VERSION 0.7.0 LANGUAGES C CXX)

# One file, one target per folder; link order is include order: wire <- storage <- broker, wire <- clientlib <- tools.
# Another project may add this folder to its own (add_subdirectory, FetchContent): it gets the client library as Hillock::hillock and
# Hillock::hillock_static. All other targets and options begin with hillock, and what is set here is for these folders only.
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF) # there are none, and ccache cannot keep what a scanned file compiles to
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
if(NOT CMAKE_BUILD_TYPE AND PROJECT_IS_TOP_LEVEL)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
elseif(NOT CMAKE_BUILD_TYPE)
  add_compile_options(-O2) # the other project's type names the files that an installation looks for, so it stays as it is
endif()
include(GNUInstallDirs)

set(HILLOCK_SANITIZE "" CACHE STRING "sanitizers: address,undefined | thread")
option(HILLOCK_FUZZ "build the libFuzzer targets (clang)" OFF)
# What they need (cmocka, python3, openssl) is looked for only then: nobody needs it to run a broker.
# This option must not change how the product is compiled, because tools/check.sh turns it on in the demo's build.
option(HILLOCK_TESTS "build the tests, the fuzzers and the examples" ${HILLOCK_FUZZ})
option(HILLOCK_MINIMAL "build only a small static client library, without TLS, administration, bridges and the mock" OFF)
if(HILLOCK_MINIMAL)
  foreach(name HILLOCK_PROGRAMS HILLOCK_TESTS HILLOCK_TLS HILLOCK_CLIENT_TLS)
    if(${name})
      message(FATAL_ERROR "${name} cannot be combined with HILLOCK_MINIMAL, which builds only the client library, without TLS. "
        "Turn one of them off, or use a new build directory.")
    endif()
    set(${name} OFF)
  endforeach()
  message(STATUS "minimal build: a static client library without TLS, administration, bridges and the mock")
  set(version_suffix +minimal)
else()
  set(version_suffix "")
endif()
option(HILLOCK_PROGRAMS "build hillockd and hillock, not only the client library" ${PROJECT_IS_TOP_LEVEL})
option(HILLOCK_INSTALL "install what is built" ${PROJECT_IS_TOP_LEVEL})
# Each is left out anyway if its libraries are missing. With OFF they are not looked for.
option(HILLOCK_S3 "blobs and backups in S3, with libcurl and Expat" ON)
option(HILLOCK_OIDC "single sign-on, with libjose and libcurl" ON)

set(warnings -Wall -Wextra -Wshadow -Wvla -Wformat=2 -Wimplicit-fallthrough)
# A later compiler warns of more: that is for us to mend, and must not keep anybody from building.
set(CMAKE_COMPILE_WARNING_AS_ERROR OFF)
option(HILLOCK_WERROR "treat the compiler's warnings as errors" OFF)
if(HILLOCK_WERROR)
  list(APPEND warnings -Werror)
endif()
set(c_warnings -Wconversion -Wstrict-prototypes -Wmissing-prototypes -Wswitch-enum)
if(CMAKE_C_COMPILER_ID MATCHES "Clang") # constants are enums here, and Clang 19 warns if arithmetic mixes them with others
  list(APPEND c_warnings -Wno-enum-enum-conversion -Wno-enum-float-conversion)
endif()
add_compile_options(${warnings} "$<$<COMPILE_LANGUAGE:C>:${c_warnings}>")
add_compile_options(-fstack-protector-strong -fstack-clash-protection -fno-omit-frame-pointer -fno-semantic-interposition)
if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
  add_compile_options("$<$<COMPILE_LANGUAGE:C>:-ftrivial-auto-var-init=zero>")
endif()
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_C_COMPILER_VERSION VERSION_GREATER_EQUAL 15)
  # Messages and records are unions. Without this, an initializer clears only the member that it names, and the rest keeps old bytes.
  add_compile_options("$<$<COMPILE_LANGUAGE:C>:-fzero-init-padding-bits=unions>")
endif()
if(HILLOCK_SANITIZE)
  add_compile_options(-fsanitize=${HILLOCK_SANITIZE} -fno-sanitize-recover=all)
  add_compile_definitions(HILLOCK_SANITIZED)
  add_link_options(-fsanitize=${HILLOCK_SANITIZE})
elseif(NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
  add_compile_options(-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
endif()
if(HILLOCK_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link)
endif()
if(HILLOCK_MINIMAL)
  include(CheckCCompilerFlag)
  check_c_compiler_flag(-Oz HAVE_OZ) # GCC has it since version 12
  set(optimize_for_size $<IF:$<BOOL:${HAVE_OZ}>,-Oz,-Os>)
endif()
if(HILLOCK_MINIMAL AND NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
  # Unwind tables would be a seventh of a worker. Debuggers and profilers still have the frame pointers.
  add_compile_options(${optimize_for_size} -fno-asynchronous-unwind-tables -fno-unwind-tables)
endif()
add_link_options(-Wl,-z,relro,-z,now)
# CMake names the C++ run time wherever the codec is linked, although it is not used. Only some compilers drop it by default.
add_link_options(-Wl,--as-needed)
# musl gives a thread 128 KiB of stack unless the program or a library asks for more here; glibc ignores it.
add_link_options(-Wl,-z,stack-size=8388608)
add_compile_definitions(_GNU_SOURCE HILLOCK_VERSION="${PROJECT_VERSION}${version_suffix}")
# Calls that make C dangerous do not compile.
add_compile_options("$<$<COMPILE_LANGUAGE:C>:SHELL:-include ${PROJECT_SOURCE_DIR}/wire/base/banned.h>")

# Files of one room include each other by name, all others from the top: "wire/base/span.h".
include_directories(${PROJECT_SOURCE_DIR})

if(NOT HILLOCK_MINIMAL)
  find_package(PkgConfig REQUIRED)
endif()
find_package(Threads REQUIRED)

option(HILLOCK_TLS "TLS with wolfSSL (GPL-2+)" ON)
option(HILLOCK_CLIENT_TLS "TLS in the client library, too" ${HILLOCK_TLS})
if(HILLOCK_CLIENT_TLS)
  set(CLIENT_TLS_LIBRARIES wolfssl ${CMAKE_DL_LIBS} m)
endif()
# All of the client library, for programs that also use what is inside.
set(client_objects $<TARGET_OBJECTS:hillock_objects> $<TARGET_OBJECTS:hillock_wire> $<TARGET_OBJECTS:hillock_client_tls_objects>)
add_subdirectory(wire)
add_subdirectory(clientlib)
# Then a linker can drop each function that is not used: ours from the library, and a user's from a static program.
if(NOT HILLOCK_SANITIZE)
  foreach(target hillock_objects hillock_wire hillock_client_tls_objects)
    target_compile_options(${target} PRIVATE -ffunction-sections -fdata-sections)
  endforeach()
endif()
if(HILLOCK_PROGRAMS OR HILLOCK_TESTS)
  set(has_curl OFF) # not CURL_FOUND, which stays in the cache when the options are turned off
  if(HILLOCK_S3 OR HILLOCK_OIDC)
    pkg_check_modules(CURL libcurl>=7.85)
    set(has_curl ${CURL_FOUND})
  endif()
  add_subdirectory(storage)
  add_subdirectory(broker)
  add_subdirectory(tools)
  if(HILLOCK_SANITIZE MATCHES "address" AND NOT HILLOCK_FUZZ) # tests spend less time in this code than the optimizer would
    foreach(target hillock_objects hillock_commands hillock-gateway hillock-outbox hillock_storage hillock_json_schema
        hillock_wire_tls_objects hillock_client_tls_objects)
      if(TARGET ${target})
        target_compile_options(${target} PRIVATE -O0)
      endif()
    endforeach()
    get_target_property(sources hillock_broker SOURCES)
    list(FILTER sources EXCLUDE REGEX "/broker/(records|tasks)/[^/]+$")
    set_source_files_properties(${sources} TARGET_DIRECTORY hillock_broker PROPERTIES COMPILE_OPTIONS -O0)
  endif()
endif()
if(HILLOCK_TESTS)
  enable_testing()
  # A change to the broker relinks some 200 test programs, and lld is several times faster. The product above keeps the default linker.
  include(CheckLinkerFlag)
  check_linker_flag(C -fuse-ld=lld HILLOCK_HAS_LLD)
  if(HILLOCK_HAS_LLD)
    add_link_options(-fuse-ld=lld -Wl,-O0,--threads=1) # merging strings and starting threads would double the work of each link
  endif()
  add_subdirectory(tests)
  add_subdirectory(fuzz)
  include(tests/suite/targets.cmake)
elseif(PROJECT_IS_TOP_LEVEL)
  message(STATUS "without tests, fuzzers and examples; -DHILLOCK_TESTS=ON builds them")
endif()
if(HILLOCK_INSTALL)
  include(tools/packaging.cmake)
endif()
