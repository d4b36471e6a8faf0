/* tools/cmd/manual.c: the manual page and the shell completion, made from the same table as help and parsing.
 *
 * The build runs `hillock manual` and `hillock completion SHELL` to make the files that are installed (tools/CMakeLists.txt). */
#include "help.h"
#include "subjects.h"

/* Text as roff: nothing in it is taken for a request or an escape. */
static void roff(const char *text)
{
	bool line_start = true;
	for (; *text; text++) {
		if (line_start && (*text == '.' || *text == '\''))
			(void)printf("\\&");
		if (*text == '\\')
			(void)printf("\\e");
		else if (*text == '-')
			(void)printf("\\-");
		else
			(void)putchar(*text);
		line_start = *text == '\n';
	}
}

static void roff_span(struct span text)
{
	char *copy = strndup((const char *)text.data, text.len);
	ENSURE(copy != NULL);
	roff(copy);
	free(copy);
}

static void roff_item(const char *name, const char *text)
{
	(void)printf(".TP\n\\fB");
	roff(name);
	(void)printf("\\fR\n");
	roff(text);
	(void)printf("\n");
}

static void roff_options(const struct option *options)
{
	for (const struct option *o = options; o && o->name; o++)
		roff_item(help_option_name(o).text, help_option_text(o).text);
}

static void roff_terms(const char *title, const struct term *terms)
{
	(void)printf(".SH %s\n", title);
	for (; terms->name; terms++)
		roff_item(terms->name, terms->text);
}

static void roff_paragraphs(const char *text)
{
	for (struct span line; help_next_line(&text, &line);) {
		if (line.len == 0)
			continue;
		bool verbatim = line.data[0] == ' ';
		(void)printf("%s", verbatim ? ".nf\n" : ".PP\n");
		roff_span(line);
		(void)printf("%s", verbatim ? "\n.fi\n" : "\n");
	}
}

static void roff_examples(const char *examples)
{
	for (struct span line, command, comment; help_next_line(&examples, &line);) {
		help_split_example(line, &command, &comment);
		if (comment.len > 0) {
			(void)printf(".PP\n");
			roff_span(comment);
			(void)printf(":\n");
		}
		(void)printf(".PP\n.nf\n.RS\n");
		roff_span(command);
		(void)printf("\n.RE\n.fi\n");
	}
}

static void roff_command(const struct command *command)
{
	(void)printf(".SS hillock ");
	roff(help_usage(command).text);
	(void)printf("\n");
	roff(command->summary);
	(void)printf(".\n");
	roff_paragraphs(command->details);
	roff_options(command->options);
	roff_examples(command->examples);
}

void manual_page(void)
{
	(void)printf(".\\\" made by `hillock manual`\n"
		     ".TH HILLOCK 1 \"\" \"Hillock %s\" \"User Commands\"\n"
		     ".SH NAME\nhillock \\- submit and process tasks, and manage a Hillock broker\n"
		     ".SH SYNOPSIS\n.B hillock\n[\\fIOPTION\\fR]... \\fICOMMAND\\fR [\\fIARGUMENT\\fR]...\n"
		     ".SH DESCRIPTION\n"
		     "A Hillock broker stores tasks on disk until a worker has processed them. It also routes calls and events.\n"
		     "With the\n.B hillock\ncommand you submit tasks, run any program as a worker, and inspect, configure and measure a broker.\n",
		     HILLOCK_VERSION);
	roff_paragraphs(notation_text);
	(void)printf(".SH OPTIONS OF EVERY COMMAND\n");
	roff_options(cli_global_options);
	for (const struct subject *subject = subjects; subject->title; subject++) {
		const struct command *first;
		for (size_t i = 0; (first = subject_noun(subject, i)) != NULL; i++) {
			if (i == 0)
				(void)printf(".SH COMMANDS: %s\n", subject->title);
			for (const struct command *command = first; command; command = command_next_of_noun(command))
				roff_command(command);
		}
	}
	roff_terms("ENVIRONMENT", environment_variables);
	roff_terms("EXIT STATUS", exit_codes);
	(void)printf(".SH SEE ALSO\n.BR hillockd (8)\n");
}

static void print_option_words(const struct option *options)
{
	for (const struct option *o = options; o && o->name; o++)
		(void)printf(" --%s", o->name);
}

/* One case line per noun: its verbs; one per command: its options. */
static void completion_cases(void)
{
	const char *noun = "";
	for (size_t i = 0; cli_commands[i]; i++) {
		const struct command *command = cli_commands[i];
		if (command->verb && strcmp(noun, command->noun) != 0) {
			(void)printf("\t'%s ') words=\"", command->noun);
			for (size_t j = i; cli_commands[j] && strcmp(cli_commands[j]->noun, command->noun) == 0; j++)
				(void)printf("%s%s", j > i ? " " : "", cli_commands[j]->verb);
			(void)printf("\" ;;\n");
		}
		noun = command->noun;
		(void)printf("\t'%s %s') words=\"$globals", command->noun, command->verb ? command->verb : "");
		print_option_words(command->options);
		(void)printf("\" ;;\n");
	}
}

static void completion_bash(void)
{
	const char *noun = "";
	(void)printf("# bash completion for hillock; made by `hillock completion`\n"
		     "_hillock()\n{\n"
		     "\tlocal current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD-1]}\n"
		     "\tlocal noun='' verb='' word words globals i\n"
		     "\tglobals=\"");
	for (const struct option *o = cli_global_options; o->name; o++)
		(void)printf("%s--%s", o > cli_global_options ? " " : "", o->name);
	(void)printf("\"\n\tcase $previous in\n"
		     "\t-o|--output) mapfile -t COMPREPLY < <(compgen -W 'table json jsonl raw id' -- \"$current\"); return ;;\n"
		     "\t--file|--dir|--disk) mapfile -t COMPREPLY < <(compgen -f -- \"$current\"); return ;;\n"
		     "\tesac\n"
		     "\tfor ((i = 1; i < COMP_CWORD; i++)); do\n"
		     "\t\tword=${COMP_WORDS[i]}\n"
		     "\t\tcase $word in\n"
		     "\t\t-s|--server|-o|--output|--timeout) i=$((i + 1)) ;;\n"
		     "\t\t-*) ;;\n"
		     "\t\t*) if [ -z \"$noun\" ]; then noun=$word; elif [ -z \"$verb\" ]; then verb=$word; fi ;;\n"
		     "\t\tesac\n\tdone\n"
		     "\tcase $noun in\n\t");
	for (size_t i = 0, n = 0; cli_commands[i]; i++)
		if (!cli_commands[i]->verb)
			(void)printf("%s%s", n++ ? "|" : "", cli_commands[i]->noun);
	(void)printf(") verb='' ;;\n\tesac\n"
		     "\tcase \"$noun $verb\" in\n\t' ') words=\"");
	for (size_t i = 0; cli_commands[i]; i++) {
		if (strcmp(noun, cli_commands[i]->noun) != 0)
			(void)printf("%s ", cli_commands[i]->noun);
		noun = cli_commands[i]->noun;
	}
	(void)printf("$globals --version\" ;;\n");
	completion_cases();
	(void)printf("\t*) words=\"$globals\" ;;\n\tesac\n"
		     "\tif [[ $current != -* && $words == \"$globals\"* ]]; then\n"
		     "\t\tmapfile -t COMPREPLY < <(\"${COMP_WORDS[0]}\" completion words -- \"${COMP_WORDS[@]:1:COMP_CWORD}\" 2>/dev/null)\n"
		     "\t\t[ ${#COMPREPLY[@]} -eq 0 ] || return\n"
		     "\tfi\n"
		     "\tmapfile -t COMPREPLY < <(compgen -W \"$words\" -- \"$current\")\n"
		     "}\ncomplete -o default -F _hillock hillock\n");
}

/* Those two ask the command for every word. */
static const char zsh_script[] =
	"#compdef hillock\n# zsh completion for hillock; made by `hillock completion zsh`\n"
	"_hillock()\n{\n"
	"\tlocal -a found\n"
	"\tfound=(${(f)\"$(${(Q)words[1]} completion words -- \"${(@Q)words[2,CURRENT]}\" 2>/dev/null)\"})\n"
	"\tif (( $#found )); then compadd -a found; else _files; fi\n"
	"}\n"
	"if [ \"$funcstack[1]\" = _hillock ]; then _hillock \"$@\"; else compdef _hillock hillock; fi\n";
static const char fish_script[] =
	"# fish completion for hillock; made by `hillock completion fish`\n"
	"function __hillock_words\n"
	"\tset -l typed (commandline -opc)\n"
	"\tset -l found ($typed[1] completion words -- $typed[2..-1] (commandline -ct) 2>/dev/null)\n"
	"\tif set -q found[1]\n\t\tprintf '%s\\n' $found\n"
	"\telse\n\t\t__fish_complete_path (commandline -ct)\n\tend\n"
	"end\n"
	"complete -c hillock -f -a '(__hillock_words)'\n";

int completion(int argc, char **argv)
{
	const char *shell = argc > 0 ? argv[0] : "bash";
	if (strcmp(shell, "words") == 0)
		complete_words(argc - 1 - (argc > 1), argv + 1 + (argc > 1)); /* behind -- */
	else if (argc <= 1 && strcmp(shell, "bash") == 0)
		completion_bash();
	else if (argc <= 1 && (strcmp(shell, "zsh") == 0 || strcmp(shell, "fish") == 0))
		(void)fputs(shell[0] == 'z' ? zsh_script : fish_script, stdout);
	else {
		cli_say("completion %.60s: expected bash, zsh or fish", shell);
		return CLI_USAGE;
	}
	return CLI_OK;
}
