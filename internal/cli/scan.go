package cli

import (
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
)

// commandLine is a command line split into its parts.
type commandLine struct {
	command       *cli.Command // the innermost one; the program itself if path is empty
	path          []string
	global, local []string // options with their values
	args          []string
	values        map[string]string // by the primary name of the option
	incomplete    cli.Flag          // the last word, if that is an option without its value
	terminated    bool              // "--" has ended the options
}

// programSynopsis ends the synopsis of a command that runs a program. Such a command receives the "--" as an argument.
const programSynopsis = " -- COMMAND [ARGUMENT...]"

// scan splits a command line in which options and arguments can be mixed.
func scan(app *cli.App, words []string) commandLine {
	l := commandLine{command: rootCommand(app), values: map[string]string{}}
	for i := 0; i < len(words); i++ {
		switch word := words[i]; {
		case word == "--":
			if strings.HasSuffix(l.command.UsageText, programSynopsis) {
				l.args = append(l.args, word)
			}
			l.args, l.terminated = append(l.args, words[i+1:]...), true
			return l
		case strings.HasPrefix(word, "-") && word != "-":
			i += l.addOption(app, words[i:]) - 1
		case len(l.args) == 0 && l.command.Command(word) != nil:
			l.path, l.command = append(l.path, word), l.command.Command(word)
		default:
			l.args = append(l.args, word)
		}
	}
	return l
}

// addOption consumes the option at the start of words and returns the number of words used. An unknown option
// is left for the command's parser to refuse.
func (l *commandLine) addOption(app *cli.App, words []string) int {
	name, value, hasValue := strings.Cut(strings.TrimLeft(words[0], "-"), "=")
	flag, list, used := findFlag(l.command.Flags, name), &l.local, 1
	if global := findFlag(app.Flags, name); flag == nil && global != nil {
		flag, list = global, &l.global
	}
	if flag != nil {
		switch {
		case hasValue:
		case describeFlag(flag).Placeholder == "":
			value = "true"
		case len(words) > 1:
			value, used = words[1], 2
		default:
			l.incomplete = flag
		}
		l.values[flag.Names()[0]] = value
	}
	*list = append(*list, words[:used]...)
	return used
}

// ordered puts options before arguments, because urfave/cli stops parsing at the first argument.
func (l *commandLine) ordered() []string {
	options := slices.Concat(l.global, l.path, l.local)
	switch {
	case l.incomplete != nil && slices.Contains(l.command.Flags, l.incomplete):
		return options // a following word would become the missing value
	case l.incomplete != nil:
		return l.global
	case l.terminated:
		options = append(options, "--")
	}
	return append(options, l.args...)
}

// isUnknown reports whether options follow a word that is no command. That word is the mistake to report.
func (l *commandLine) isUnknown() bool {
	word := optional(l.args)
	isAlias := word == "help" || word == "all" || slices.Equal(l.path, []string{"command"})
	return len(l.command.Subcommands) > 0 && len(l.local) > 0 && word != "" && !isAlias
}

func (l *commandLine) enabled(option string) bool {
	on, err := strconv.ParseBool(l.values[option])
	return err == nil && on
}

func findFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}
