file(GLOB sources CONFIGURE_DEPENDS client/*.c client/*/*.c mock/*.c)
if(HILLOCK_MINIMAL)
  list(FILTER sources EXCLUDE REGEX "/(mock/[^/]+|client/bridge[^/]*)$")
  list(APPEND sources mock/mock_none.c)
else()
  list(FILTER sources EXCLUDE REGEX "/mock_none\\.c$")
endif()
add_library(hillock_objects OBJECT ${sources})
target_compile_options(hillock_objects PRIVATE -fvisibility=hidden)

# The archive holds one object that defines only hlk_*: the names inside are not for the programs of others to collide with.
# C++ groups are dissolved first, so that another copy of the same template cannot take the place of a part of ours.
# Both tools are those of binutils, whatever the compiler: LLVM's linker of before version 19 does not know the option.
if(CMAKE_CROSSCOMPILING)
  set(binutils_prefix ${CMAKE_LIBRARY_ARCHITECTURE}-)
endif()
find_program(GNU_LD NAMES ${binutils_prefix}ld.bfd ld.bfd REQUIRED NO_CACHE)
find_program(GNU_OBJCOPY NAMES ${binutils_prefix}objcopy objcopy REQUIRED NO_CACHE)
set(headers hillock.h hillock_admin.h hillock_schedules.h hillock_tasks.h hillock_cluster.h hillock_access.h hillock_blob.h hillock_types.h
  hillock_bridge.h hillock_flow.h hillock_steps.h hillock_sized.h)
set(exports ${CMAKE_CURRENT_BINARY_DIR}/exports.txt)
if(HILLOCK_MINIMAL)
  include(minimal.cmake)
else()
  file(CONFIGURE OUTPUT ${exports} CONTENT "hlk_*\n")
  set(link_warnings "")
endif()

# The second link drops what no exported function reaches, such as the broker's half of wire/. --unique keeps static functions of the
# same name in sections of their own, so that a program's --gc-sections can drop them one by one.
if(HILLOCK_SANITIZE) # their tables are in sections that no function refers to
  set(separate "")
  set(collect "")
else()
  set(separate --unique)
  set(collect --gc-sections)
endif()
set(joined ${CMAKE_CURRENT_BINARY_DIR}/hillock_joined.o)
set(whole ${CMAKE_CURRENT_BINARY_DIR}/hillock_whole.o)
add_custom_command(OUTPUT ${whole} BYPRODUCTS ${joined}
  COMMAND ${GNU_LD} -r ${separate} --force-group-allocation -o ${joined} ${client_objects}
  COMMAND ${GNU_OBJCOPY} --wildcard --keep-global-symbols=${exports} ${joined}
  COMMAND ${GNU_LD} -r ${separate} ${collect} --gc-keep-exported --undefined=hlk_version -o ${whole} ${joined}
  COMMAND ${GNU_OBJCOPY} ${link_warnings} ${whole}
  DEPENDS hillock_objects hillock_wire hillock_client_tls_objects ${client_objects} ${exports}
  COMMAND_EXPAND_LISTS VERBATIM)

# Both are linked as C: the codec behind wire/ needs no C++ run time, and a C program must not pay for one.
# The aliases are the names that find_package(Hillock) gives them.
add_library(hillock_static STATIC ${whole})
add_library(Hillock::hillock_static ALIAS hillock_static)
set_target_properties(hillock_static PROPERTIES OUTPUT_NAME hillock EXPORT_NAME hillock_static LINKER_LANGUAGE C)
set_source_files_properties(${whole} PROPERTIES EXTERNAL_OBJECT TRUE GENERATED TRUE)
set(libraries hillock_static)

# There is no minimal libhillock.so.0: a program that loads that name may call any released function.
if(NOT HILLOCK_MINIMAL)
  add_library(hillock_shared SHARED ${client_objects})
  add_library(Hillock::hillock ALIAS hillock_shared)
  set_target_properties(hillock_shared PROPERTIES OUTPUT_NAME hillock EXPORT_NAME hillock VERSION ${PROJECT_VERSION}
    SOVERSION 0 LINKER_LANGUAGE C LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
  target_link_options(hillock_shared PRIVATE -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/exports.map $<$<BOOL:${collect}>:LINKER:${collect}>)
  # A look-up's thread, or wolfSSL, may run its code after dlclose: see client/module.h.
  target_link_options(hillock_shared PRIVATE -Wl,-z,nodelete)
  list(APPEND libraries hillock_shared)
endif()

# Programs built beside it see the public headers and nothing else of this folder.
foreach(header ${headers})
  configure_file(${header} include/${header} COPYONLY)
  set_property(TARGET hillock_static APPEND PROPERTY PUBLIC_HEADER ${CMAKE_CURRENT_SOURCE_DIR}/${header})
endforeach()
foreach(library ${libraries})
  target_link_libraries(${library} PUBLIC Threads::Threads)
  target_link_libraries(${library} PRIVATE ${CLIENT_TLS_LIBRARIES})
  target_include_directories(${library} INTERFACE $<BUILD_INTERFACE:${CMAKE_CURRENT_BINARY_DIR}/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
endforeach()

if(NOT HILLOCK_TESTS)
  return()
endif()
file(GLOB examples CONFIGURE_DEPENDS examples/*.c)
foreach(example ${examples})
  get_filename_component(name ${example} NAME_WE)
  add_executable(example_${name} ${example})
  target_link_libraries(example_${name} PRIVATE hillock_static)
  set_target_properties(example_${name} PROPERTIES LINKER_LANGUAGE C)
endforeach()
