package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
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
	placeholder, found := expected(app, typed, current)
	if slices.Contains([]string{"FILE", "PATH", "DEVICE", "DIR"}, placeholder) {
		p.printf("files\n")
		return
	}
	// The local daemon knows the whole cluster, so completion never logs in to another host.
	daemon := client.New(client.Options{Socket: cmp.Or(typed.values["socket"], os.Getenv(socketVariable))})
	defer daemon.Close()
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	found = append(found, candidates(ctx, daemon, placeholder, current)...)
	slices.Sort(found)
	p.printf("words\n")
	for _, word := range slices.Compact(found) {
		if strings.HasPrefix(word, current) && word == cell(word) {
			p.printf("%s\n", word)
		}
	}
}

// expected returns the placeholder of the current word, or the options or commands that it can be.
func expected(app *cli.App, typed commandLine, current string) (placeholder string, words []string) {
	switch {
	case typed.incomplete != nil:
		return describeFlag(typed.incomplete).Placeholder, nil
	case strings.HasPrefix(current, "-") && !typed.terminated:
		return "", collect(describeFlags(slices.Concat(typed.command.Flags, app.Flags)), func(o Option) string { return o.Names[0] })
	case len(typed.command.Subcommands) > 0 && len(typed.args) == 0:
		return "", commandNames(typed.command)
	}
	return placeholderAt(typed.command.ArgsUsage, len(typed.args)), nil
}

// candidates lists the values of a placeholder. Errors are ignored: they only leave the list empty.
func candidates(ctx context.Context, daemon *client.Client, placeholder, current string) []string {
	switch placeholder {
	case "VOLUME", "DISK":
		prefix := ""
		if strings.HasPrefix(current, "/") {
			prefix = "/dev/"
		}
		volumes, _ := daemon.Volumes(ctx, "") //nolint:errcheck // completion is optional
		return collect(volumes, func(v api.Volume) string { return prefix + v.Name })
	case "VG":
		status, _ := daemon.Status(ctx) //nolint:errcheck // completion is optional
		return collect(slices.DeleteFunc(status.VGs, func(vg api.VG) bool { return !vg.InScope }), func(vg api.VG) string { return vg.Name })
	case "GUEST":
		directory, _ := guestDirectory(ctx, daemon) //nolint:errcheck // completion is optional
		return collect(directory.Guests, func(g api.GuestEntry) string { return g.Name })
	case "HOST":
		peers, _ := daemon.Peers(ctx) //nolint:errcheck // completion is optional
		return collect(peerMembers(peers), func(m parse.Member) string { return m.Name })
	case "ID":
		commands, _ := daemon.Commands(ctx, api.CommandFilter{States: []string{api.StateOpen}}) //nolint:errcheck // completion is optional
		return collect(commands, func(c api.Command) string { return number(c.ID) })
	case "STATE":
		return stateNames()
	}
	return map[string][]string{
		"FORMAT":    {"raw", "qcow2"},
		"ACTION":    {string(model.DisconnectContinue), string(model.DisconnectCancel)},
		"SWITCH":    {"on", "off"},
		"RESULT":    {"completed", "failed"},
		"OPERATION": {api.OpRead, api.OpWrite, api.OpResize, api.OpSnapshot, api.OpDelete},
	}[placeholder]
}
