file(GLOB sources CONFIGURE_DEPENDS client/*.c client/*/*.c mock/*.c)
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
set(whole ${CMAKE_CURRENT_BINARY_DIR}/hillock_whole.o)
add_custom_command(OUTPUT ${whole}
  COMMAND ${GNU_LD} -r --force-group-allocation -o ${whole} ${client_objects}
  COMMAND ${GNU_OBJCOPY} --wildcard --keep-global-symbol=hlk_* ${whole}
  DEPENDS hillock_objects hillock_wire hillock_client_tls_objects ${client_objects}
  COMMAND_EXPAND_LISTS VERBATIM)

# Both are linked as C: the codec behind wire/ needs no C++ run time, and a C program must not pay for one.
add_library(hillock_static STATIC ${whole})
set_target_properties(hillock_static PROPERTIES OUTPUT_NAME hillock EXPORT_NAME hillock_static LINKER_LANGUAGE C)
set_source_files_properties(${whole} PROPERTIES EXTERNAL_OBJECT TRUE GENERATED TRUE)
add_library(hillock_shared SHARED ${client_objects})
set_target_properties(hillock_shared PROPERTIES OUTPUT_NAME hillock EXPORT_NAME hillock VERSION ${PROJECT_VERSION}
  SOVERSION 0 LINKER_LANGUAGE C LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
target_link_options(hillock_shared PRIVATE -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
# A look-up's thread, or wolfSSL, may run its code after dlclose: see client/module.h.
target_link_options(hillock_shared PRIVATE -Wl,-z,nodelete)
# Programs built beside it see the public headers and nothing else of this folder.
set(headers hillock.h hillock_admin.h hillock_schedules.h hillock_tasks.h hillock_cluster.h hillock_access.h hillock_blob.h hillock_types.h
  hillock_bridge.h hillock_flow.h hillock_steps.h hillock_sized.h)
foreach(header ${headers})
  configure_file(${header} include/${header} COPYONLY)
  set_property(TARGET hillock_shared APPEND PROPERTY PUBLIC_HEADER ${CMAKE_CURRENT_SOURCE_DIR}/${header})
endforeach()
foreach(library hillock_static hillock_shared)
  target_link_libraries(${library} PUBLIC Threads::Threads)
  target_link_libraries(${library} PRIVATE ${CLIENT_TLS_LIBRARIES})
  target_include_directories(${library} INTERFACE $<BUILD_INTERFACE:${CMAKE_CURRENT_BINARY_DIR}/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
endforeach()
# The names that find_package(Hillock) gives them.
add_library(Hillock::hillock ALIAS hillock_shared)
add_library(Hillock::hillock_static ALIAS hillock_static)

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
