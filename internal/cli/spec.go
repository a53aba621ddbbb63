package cli

import (
	"cmp"
	"math"
	"os"
	"strings"

	"virtlvm/internal/api"

	"github.com/urfave/cli/v2"
)

// spec declares a command. The placeholders of its arguments and options, such as VOLUME or HOST, select
// how a value is read (resolve) and completed (candidates).
type spec struct {
	name    string // with its noun: "volume create"
	args    string // placeholders: "GUEST VOLUME", "[VG]", "[HOST...]"
	needs   string // required options, for the synopsis
	summary string
	text    string
	example string
	flags   []cli.Flag
	// destination names a required option whose value can also be given as an additional argument.
	destination string
	// isDestination, if set, makes the destination optional. It tells whether the last of several arguments is one.
	isDestination func(c *cli.Context, argument string) bool
	// replacedBy, if set, names an option with which a command of forGuests takes no destination.
	replacedBy string
	// trailing, if set, is how the synopsis shows the destination as an argument. In brackets, it is optional.
	trailing string
	local    bool // the command refuses --host
	verbatim bool // run receives the arguments as typed
	// filter is set for a command of forGuests.
	filter func(*cli.Context) filter
	// prepare, if set, runs while the options are still as typed.
	prepare func(*cli.Context) error
	// run receives arguments and single-valued options in canonical form.
	run func(c *cli.Context, args []string) error
}

func (s spec) command() *cli.Command {
	synopsis := []string{"virtlvm", s.name, s.args, s.needs}
	if s.destination != "" && s.isDestination == nil {
		placeholder := describeFlag(findFlag(s.flags, s.destination)).Placeholder
		synopsis = append(synopsis, cmp.Or(s.trailing, dashed(s.destination)+" "+placeholder))
		s.args += " [" + placeholder + "]"
	}
	if len(s.flags) > 0 {
		synopsis = append(synopsis, "[OPTIONS]")
	}
	return &cli.Command{
		Name:        s.name[strings.LastIndexByte(s.name, ' ')+1:],
		Usage:       s.summary,
		UsageText:   api.OneLine(strings.Join(synopsis, " ")),
		ArgsUsage:   s.args,
		Description: description(s.text, s.example),
		Flags:       s.flags,
		Action:      s.action,
	}
}

func (s spec) action(c *cli.Context) error {
	values, err := s.arguments(c)
	if err != nil {
		return err
	}
	if s.prepare != nil {
		if err := s.prepare(c); err != nil {
			return err
		}
	}
	if err := resolveHostOption(c); err != nil {
		return err
	}
	for i := 0; i < len(values) && !s.verbatim; i++ {
		placeholder := placeholderAt(s.args, i)
		if s.filter != nil {
			placeholder = "GUEST"
		}
		if values[i], err = resolve(c, placeholder, values[i]); err != nil {
			return err
		}
	}
	for _, f := range s.flags {
		if single, ok := f.(*cli.StringFlag); ok {
			if err := resolveFlag(c, single.Name, describeFlag(f).Placeholder); err != nil {
				return err
			}
		}
	}
	return suggestHost(c, s.run(c, values))
}

// arguments checks the number of arguments and moves a trailing destination to its option.
func (s spec) arguments(c *cli.Context) ([]string, error) {
	if s.filter != nil {
		return s.severalArguments(c)
	}
	high := len(strings.Fields(s.args))
	low := high - strings.Count(s.args, "[")
	if strings.Contains(s.args, "...") {
		high = math.MaxInt
	}
	check := args
	if s.local {
		check = argsHere
	}
	values := c.Args().Slice()
	if err := check(c, low, high); err != nil || s.destination == "" {
		return values, err
	}
	if len(values) == high {
		if c.IsSet(s.destination) {
			return nil, misuse(c, "the destination is specified twice")
		}
		if err := c.Set(s.destination, values[low]); err != nil {
			return nil, err
		}
	}
	return values[:low], required(c, s.destination)
}

// placeholderAt returns the placeholder of argument i, or "" if there is no such argument.
func placeholderAt(args string, i int) string {
	placeholders := strings.Fields(args)
	if strings.Contains(args, "...") {
		i = min(i, len(placeholders)-1)
	}
	if i >= len(placeholders) {
		return ""
	}
	return strings.Trim(placeholders[i], "[].")
}

// args checks the number of arguments.
func args(c *cli.Context, low, high int) error {
	switch n := c.NArg(); {
	case n < low:
		return misuse(c, "missing argument")
	case n > high:
		return misuse(c, "unexpected argument %q", c.Args().Get(high))
	}
	return nil
}

// argsHere is args for a command that works only on this host. It refuses --host and ignores VIRTLVM_HOST.
func argsHere(c *cli.Context, low, high int) error {
	if host := c.String("host"); host != "" && host != os.Getenv(hostVariable) {
		return usageError("`%s` does not support --host; run it on that host", c.Command.HelpName)
	}
	if err := c.Set("host", ""); err != nil {
		return err
	}
	return args(c, low, high)
}

// optional returns the only argument, or "".
func optional(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// noun groups verbs.
func noun(name, summary string, verbs ...*cli.Command) *cli.Command {
	return &cli.Command{
		Name: name[strings.LastIndexByte(name, ' ')+1:], Usage: summary, UsageText: "virtlvm " + name + " COMMAND [ARGUMENTS] [OPTIONS]",
		Description: description("Run `virtlvm help "+name+" COMMAND` for details of a command.", describeCommand(nil, verbs[0]).Example),
		Subcommands: verbs,
		Action:      func(c *cli.Context) error { return unknownVerb(c.Command, c.Args().First()) },
	}
}

// subject puts commands under one heading of the help.
func subject(heading string, commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Category = heading
	}
	return commands
}

// alias keeps an earlier spelling of a command working, without listing it.
func alias(name string, c *cli.Command) *cli.Command {
	c.Name, c.Hidden = name, true
	return c
}
