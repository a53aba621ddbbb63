package cli

import (
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// Manual documents a command, or the program itself.
type Manual struct {
	Name     string // with its noun, without the program: "volume create"
	Subject  string // heading under which it is listed
	Summary  string
	Synopsis string
	Text     string // paragraphs separated by empty lines; literals in backquotes
	Example  string
	Options  []Option
	Commands []Manual // all visible commands below it, without the nouns
}

// Option documents an option.
type Option struct {
	Names       []string // with hyphens, the long one first
	Placeholder string   // empty if it takes no value
	Text        string   // including the default
}

// String returns the option as it is typed, such as "--size SIZE".
func (o Option) String() string {
	return strings.TrimSpace(strings.Join(o.Names, ", ") + " " + o.Placeholder)
}

// Describe returns the documentation of the program and all its commands.
func Describe() Manual {
	app := (&program{}).app(io.Discard)
	m := describeCommand(nil, rootCommand(app))
	m.Options = append(describeFlags(app.Flags), Option{Names: []string{"--version", "-v"}, Text: "Show the version of this program"})
	return m
}

const exampleMark = "\n\nExample:\n  "

// description combines a command's help text and example.
func description(text, example string) string { return text + exampleMark + example }

func rootCommand(app *cli.App) *cli.Command {
	return &cli.Command{Usage: app.Usage, UsageText: app.UsageText, Description: app.Description, Subcommands: app.Commands}
}

func describeCommand(path []string, c *cli.Command) Manual {
	m := Manual{Name: strings.Join(path, " "), Summary: c.Usage, Synopsis: c.UsageText, Options: describeFlags(c.Flags)}
	m.Text, m.Example, _ = strings.Cut(c.Description, exampleMark)
	for _, sub := range c.VisibleCommands() {
		below := describeCommand(slices.Concat(path, []string{sub.Name}), sub)
		verbs := below.Commands
		if len(verbs) == 0 {
			verbs = []Manual{below}
		}
		for _, verb := range verbs {
			verb.Subject = sub.Category
			if slices.Contains(repairCommands(), verb.Name) {
				verb.Subject = subjectRepair
			}
			m.Commands = append(m.Commands, verb)
		}
	}
	return m
}

func describeFlags(flags []cli.Flag) []Option {
	var options []Option
	for _, f := range flags {
		if v, ok := f.(cli.VisibleFlag); ok && v.IsVisible() {
			options = append(options, describeFlag(f))
		}
	}
	return options
}

func describeFlag(f cli.Flag) Option {
	var o Option
	for i, name := range f.Names() {
		if i == 0 || len(name) == 1 { // long aliases are earlier spellings
			o.Names = append(o.Names, dashed(name))
		}
	}
	doc, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return o
	}
	if o.Text = doc.GetUsage(); !doc.TakesValue() {
		return o
	}
	o.Placeholder = "VALUE"
	if parts := strings.SplitN(o.Text, "`", 3); len(parts) == 3 {
		o.Placeholder, o.Text = parts[1], strings.Join(parts, "")
	}
	var notes []string
	if value := strings.Trim(doc.GetDefaultText(), `"`); value != "" {
		notes = append(notes, "default: "+value)
	}
	for _, name := range doc.GetEnvVars() {
		notes = append(notes, "environment: "+name)
	}
	if len(notes) > 0 {
		o.Text += " (" + strings.Join(notes, "; ") + ")"
	}
	return o
}
