package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/client"
)

// completeCommand is called by the scripts in packaging/completion with the words up to the cursor. It prints
// either the line "files", or the line "words" and one candidate per line.
const completeCommand = "__complete"

// completeTimeout is longer than the daemon waits for the guests of an unreachable host.
const completeTimeout = 4 * time.Second

func (p *program) complete(ctx context.Context, app *cli.App, words []string) {
	words, current := slices.Clone(words[:len(words)-1]), words[len(words)-1]
	if option, value, ok := strings.Cut(current, "="); ok && strings.HasPrefix(option, "-") {
		words, current = append(words, option), value
	}
	if optional(words) == "help" {
		words = words[1:]
	}
	typed := scan(app, words)
	placeholders, found := expected(app, typed, current)
	// The local daemon knows the whole cluster, so completion never logs in to another host.
	daemon := client.New(client.Options{Socket: cmp.Or(typed.values["socket"], os.Getenv(socketVariable))})
	defer daemon.Close()
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()

	isUnsuitable := func(word string) bool { return !strings.HasPrefix(word, current) || word != cell(word) }
	found = slices.DeleteFunc(found, isUnsuitable)
	for _, placeholder := range placeholders {
		if slices.Contains([]string{"FILE", "PATH", "DEVICE", "DIR", "SOURCE"}, placeholder) {
			p.printf("files\n")
			return
		}
		found = slices.DeleteFunc(completer{daemon, typed, current}.values(ctx, placeholder), isUnsuitable)
		if len(found) > 0 {
			break
		}
	}
	slices.Sort(found)
	p.printf("words\n")
	for _, word := range slices.Compact(found) {
		p.printf("%s\n", word)
	}
}

// expected returns the options or commands that the current word can be, or else its placeholders. A later placeholder
// applies only if no value of an earlier one fits.
func expected(app *cli.App, typed commandLine, current string) (placeholders, words []string) {
	switch {
	case typed.incomplete != nil:
		return optionPlaceholders(describeFlag(typed.incomplete).Placeholder, current), nil
	case strings.HasPrefix(current, "-") && !typed.terminated:
		return nil, collect(describeFlags(slices.Concat(typed.command.Flags, app.Flags)), func(o Option) string { return o.Names[0] })
	case len(typed.command.Subcommands) > 0 && len(typed.args) == 0:
		return nil, commandNames(typed.command)
	}
	usage := typed.command.ArgsUsage
	placeholder := placeholderAt(usage, len(typed.args))
	if !strings.HasPrefix(usage, "GUEST...") {
		return []string{placeholder}, nil
	}

	// The last argument is a destination, unless an option has that.
	isGiven := func(option string) bool { return typed.values[option] != "" }
	if slices.ContainsFunc([]string{"to-host", "to-dir", "name"}, isGiven) {
		return []string{"GUEST"}, nil
	}
	if isGiven("tag") || isGiven("all") || isGiven("on") {
		return []string{placeholderAt(usage, 1)}, nil
	}
	if placeholder == "NAME" { // a new name, which a guest's must not be mistaken for
		return nil, nil
	}
	return []string{placeholder, "GUEST"}, nil
}

// optionPlaceholders lets an image be a file or, once a part of its name has been typed, a template.
func optionPlaceholders(placeholder, current string) []string {
	if placeholder != "IMAGE" && placeholder != "ISO" {
		return []string{placeholder}
	}
	if current == "" || strings.ContainsAny(current[:1], "/.~") {
		return []string{"FILE"}
	}
	return []string{placeholder, "FILE"}
}
