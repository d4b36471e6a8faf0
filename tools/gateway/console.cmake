# cmake -DFILES=... -DOUT=... -P console.cmake: the files of the console as rows of the table in console.c.
set(type.html "text/html; charset=utf-8")
set(type.css "text/css; charset=utf-8")
set(type.js "text/javascript; charset=utf-8")
set(type.svg "image/svg+xml")

# Sets the variable `result` to the initializer of a struct console_body.
function(as_body hex result)
  string(SHA1 tag ${hex})
  string(LENGTH ${hex} digits)
  math(EXPR size "${digits} / 2")
  string(REGEX REPLACE ".." "0x\\0,\n" bytes ${hex})
  set(${result} "{ \"${tag}\", ${size}, (const uint8_t[]){ ${bytes} } }" PARENT_SCOPE)
endfunction()

foreach(path ${FILES})
  get_filename_component(name ${path} NAME)
  get_filename_component(suffix ${path} LAST_EXT)
  if(suffix STREQUAL ".js") # the browser needs neither indentation nor comment lines; the line numbers stay
    file(READ ${path} text)
    string(REGEX REPLACE "\n *(//[^\n]*)?" "\n" text "\n${text}")
    string(SUBSTRING "${text}" 1 -1 text)
    set(path ${OUT}.js)
    file(WRITE ${path} "${text}")
  elseif(suffix STREQUAL ".css")
    file(READ ${path} text)
    string(REGEX REPLACE "([{;:]) +" "\\1" text "${text}")
    set(path ${OUT}.css)
    file(WRITE ${path} "${text}")
  endif()

  set(compressed ${CMAKE_CURRENT_BINARY_DIR}/${OUT}.gz)
  file(ARCHIVE_CREATE OUTPUT ${compressed} PATHS ${path} FORMAT raw COMPRESSION GZip COMPRESSION_LEVEL 9)
  file(READ ${compressed} after_time OFFSET 8 HEX)
  as_body(1f8b080000000000${after_time} gzip) # a gzip header without the time, so that every build has the same bytes

  file(READ ${path} bytes HEX)
  as_body(${bytes} plain)
  string(APPEND rows "{ \"${name}\", \"${type${suffix}}\", ${plain}, ${gzip} },\n")
endforeach()
file(WRITE ${OUT} "${rows}")
