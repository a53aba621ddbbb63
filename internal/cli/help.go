package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/cli/layout"
)

const (
	helpIndent   = "   "
	maxHelpWidth = 100
)

// subjectRepair heads the commands that daily work does not need. The help lists them last.
const subjectRepair = "Rarely needed"

func repairCommands() []string {
	return []string{
		"guest list", "guest handoff", "guest resolve", "guest reset-state", "volume activate", "volume deactivate", "vg recover", "run",
		"lock list", "lock show", "lock transfer", "lock where", "host fenced", "hooks", "command resolve", "command run",
		"volume snapshot", "ha set", "events", "host leave",
	}
}

// repairLast moves the commands of subjectRepair to the end.
func repairLast(commands []Manual) []Manual {
	var everyday, repair []Manual
	for _, c := range commands {
		if c.Subject == subjectRepair {
			repair = append(repair, c)
			continue
		}
		everyday = append(everyday, c)
	}
	return append(everyday, repair...)
}

// disableBuiltinHelp turns off the help of urfave/cli, which cannot list verbs by subject or hide an option's
// alias, and whose help subcommand would shadow an argument of that name.
func disableBuiltinHelp(commands []*cli.Command) {
	for _, c := range commands {
		c.HideHelp, c.OnUsageError = true, onUsageError
		disableBuiltinHelp(c.Subcommands)
	}
}

// noCommand handles `virtlvm`, `virtlvm help ...` and unknown commands.
func (p *program) noCommand(c *cli.Context) error {
	words := c.Args().Slice()
	switch {
	case c.Bool("version"):
		p.printf("%s version %s\n", c.App.Name, c.App.Version)
		return nil
	case len(words) == 0:
		p.printOverview(c.App.Commands)
		return usageError("no command specified")
	case words[0] == "help":
		return p.help(scan(c.App, words[1:]))
	}
	return unknownCommand(c.App.Commands, words)
}

func (p *program) help(typed commandLine) error {
	switch word := optional(typed.args); {
	case len(typed.path) == 0 && (word == "" || word == "help"):
		p.printOverview(typed.command.Subcommands)
	case len(typed.path) == 0 && word == "all":
		p.printHelp(Describe())
	case len(typed.path) == 0:
		return unknownCommand(typed.command.Subcommands, typed.args)
	case word != "" && len(typed.command.Subcommands) > 0:
		return unknownVerb(typed.command, word)
	default:
		p.printHelp(describeCommand(typed.path, typed.command))
	}
	return nil
}

func (p *program) printHelp(m Manual) {
	width := min(cmp.Or(p.width, defaultWidth), maxHelpWidth)
	entry := func(term string, column int, text string) {
		p.printf("%s", layout.Paragraph(helpIndent+layout.Pad(term, column), strings.ReplaceAll(text, "\n", " "), width))
	}
	p.printf("%s\nUSAGE:\n", layout.Paragraph("", m.Summary, width))
	entry("", 0, m.Synopsis)
	for text := range strings.SplitSeq(m.Text, "\n\n") {
		p.printf("\n")
		entry("", 0, text)
	}
	p.printf("\n%sExample:\n", helpIndent)
	for example := range strings.Lines(m.Example) {
		entry("", 2, strings.TrimSpace(example))
	}
	m.Commands = repairLast(m.Commands)
	var elsewhere string
	m.Options, elsewhere = withoutCommonOptions(m)
	column := 0
	for _, c := range m.Commands {
		column = max(column, len(c.Name)+2)
	}
	for _, o := range m.Options {
		column = max(column, len(o.String())+2)
	}
	for i, c := range m.Commands {
		if i == 0 {
			p.printf("\nCOMMANDS:")
		}
		if i == 0 || c.Subject != m.Commands[i-1].Subject {
			p.printf("\n")
			if c.Subject != "" {
				p.printf(" %s:\n", c.Subject)
			}
		}
		entry(c.Name, column, c.Summary)
	}
	p.printf("\nOPTIONS:\n")
	for _, o := range m.Options {
		entry(o.String(), column, o.Text)
	}
	if m.Name != "" {
		entry("", 0, elsewhere)
		return
	}
	p.printf("\nOPTIONS OF COMMANDS THAT RUN IN THE BACKGROUND:\n")
	for _, o := range describeFlags(journalFlags()) {
		entry(o.String(), column, o.Text)
	}
}

// withoutCommonOptions returns the options that the help of a command describes, and the sentence that names the others.
func withoutCommonOptions(m Manual) (own []Option, elsewhere string) {
	common := describeFlags(journalFlags())
	var names []string
	for _, o := range m.Options {
		if slices.ContainsFunc(common, func(c Option) bool { return c.Text == o.Text }) {
			names = append(names, o.Names[0])
			continue
		}
		own = append(own, o)
	}
	names = append(names, "--json", "--host", "--socket")
	return own, "For " + strings.Join(names, ", ") + " and --timeout, see `virtlvm help all`."
}

func unknownCommand(commands []*cli.Command, words []string) error {
	name := words[0]
	if meant := guessWithVerb(commands, words); meant != "" {
		return usageError("unknown command %q; use `%s`", name, meant)
	}
	var verbs []string
	for _, c := range commands {
		if c.Command(name) != nil {
			verbs = append(verbs, fmt.Sprintf("`virtlvm %s %s`", c.Name, name))
		}
	}
	if len(verbs) > 0 {
		return usageError("unknown command %q; use %s", name, strings.Join(verbs, " or "))
	}
	visible := slices.DeleteFunc(slices.Clone(commands), func(c *cli.Command) bool { return c.Hidden })
	// SuggestCommand always returns a sentence, however distant its suggestion is.
	if near := cli.SuggestCommand(visible, name); name != "" && strings.Contains(near, `"`+name[:1]) {
		return usageError("unknown command %q. %s See `virtlvm --help`", name, near)
	}
	return usageError("unknown command %q; see `virtlvm --help`", name)
}

// guessWithVerb is guess for an unknown first word. For another name of a noun, it also considers the verb.
func guessWithVerb(commands []*cli.Command, words []string) string {
	meant := guess(words[0])
	prefix, isNoun := strings.CutSuffix(meant, " COMMAND")
	if !isNoun || len(words) < 2 {
		return meant
	}
	noun := strings.TrimPrefix(prefix, "virtlvm ")
	if noun == "guest" && words[1] == "list" {
		return "virtlvm list"
	}
	if slices.ContainsFunc(commands, func(c *cli.Command) bool { return c.Name == noun && c.Command(words[1]) != nil }) {
		return prefix + " " + words[1]
	}
	return cmp.Or(guess(noun+" "+words[1]), meant)
}

func unknownVerb(noun *cli.Command, verb string) error {
	verbs := strings.Join(commandNames(noun), ", ")
	if verb == "" {
		return usageError("`virtlvm %s` requires a command: %s", noun.Name, verbs)
	}
	meant := guess(noun.Name + " " + verb)
	if same := noun.Command(synonym(verb)); meant == "" && same != nil {
		meant = same.UsageText
	}
	if meant != "" {
		return usageError("unknown command %q; use `%s`", noun.Name+" "+verb, meant)
	}
	return usageError("unknown command %q; specify one of: %s", noun.Name+" "+verb, verbs)
}

func commandNames(parent *cli.Command) []string {
	return collect(parent.VisibleCommands(), func(c *cli.Command) string { return c.Name })
}
