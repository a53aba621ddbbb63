package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func boolFlag(name, usage string) cli.Flag { return &cli.BoolFlag{Name: name, Usage: usage} }

// valueFlag declares an option whose placeholder is the backquoted word in usage. Aliases are not listed.
func valueFlag(name, usage, defaultText string, aliases ...string) cli.Flag {
	return &cli.StringFlag{Name: name, Usage: usage, DefaultText: defaultText, Aliases: aliases}
}

// declaredFormat is the default of options that name the format of existing data.
const declaredFormat = "as declared by a tag or guest definition, otherwise raw"

func formatFlag(name, of, defaultText string) cli.Flag {
	return valueFlag(name, "`FORMAT` of "+of+": raw or qcow2", defaultText)
}

func bandwidthFlag(of string, aliases ...string) cli.Flag {
	return valueFlag("bandwidth", "Limit "+of+" to `RATE`, in MiB/s or with a unit", "unlimited", aliases...)
}

func planFlag() cli.Flag { return boolFlag("plan", "Show the plan without changing anything") }

func yesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "Do not ask for confirmation"}
}

func limitFlag() cli.Flag { return limitFlagOf(20) }

func limitFlagOf(fallback int) cli.Flag {
	return &cli.IntFlag{Name: "limit", Usage: "Show at most `N` entries", Value: fallback, Action: func(_ *cli.Context, n int) error {
		if n < 1 {
			return usageError("--limit must be at least 1")
		}
		return nil
	}}
}

// required checks that each of the options has a value.
func required(c *cli.Context, names ...string) error {
	for _, name := range names {
		if c.String(name) == "" {
			return misuse(c, "--%s is required", name)
		}
	}
	return nil
}

// given counts the options that have a value.
func given(c *cli.Context, names ...string) int {
	return len(slices.DeleteFunc(names, func(name string) bool { return c.String(name) == "" }))
}

func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// listOption returns the values of an option that can be repeated, and that takes comma-separated lists.
func listOption(c *cli.Context, name string) []string {
	values := []string{}
	for value := range strings.SplitSeq(strings.Join(c.StringSlice(name), ","), ",") {
		if value = strings.TrimSpace(value); value != "" {
			values = append(values, value)
		}
	}
	return values
}

// tagFlag takes the tags that a guest gets.
func tagFlag(usage string) cli.Flag { return tagListFlag("tag", usage+"; can be repeated") }

// tagFilterFlag takes the tags that lacksTag compares. The usage begins with the verb.
func tagFilterFlag(verb string) cli.Flag {
	return tagListFlag("tag", verb+" the guests that have `TAG`; if it is repeated, those that have all the tags")
}

// tagListFlag takes tags of guests, which listOption returns.
func tagListFlag(name, usage string) cli.Flag {
	return &cli.StringSliceFlag{Name: name, Usage: usage, Action: func(c *cli.Context, _ []string) error {
		tags := listOption(c, name)
		if len(tags) == 0 {
			return usageError("--%s must not be empty", name)
		}
		return api.CheckTags(tags...)
	}}
}
