/* wire/base/token.h: what broker, gateway and library must agree on about the text of a token. */
#pragma once

/* A token from admin_token_file may be any text of at least this many characters. Issued tokens begin with hlk1_ or hla1_. */
enum { TOKEN_PLAIN_MIN = 16 };

/* These characters in such a text are not part of the token. */
#define TOKEN_SPACE " \t\r\n"
