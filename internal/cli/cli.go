// Package cli implements virtlvm(8): it sends requests to the daemon and prints tables or JSON.
//
// Each noun has a file that lists its verbs (guest.go, volume.go, ...), and each verb is a spec. Help,
// argument parsing, completion and the manual are derived from the specs.
package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/version"
)

// Main runs a command line, including the program name, and returns one of the api.Exit codes.
func Main(args []string, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	p := &program{in: os.Stdin, out: bufio.NewWriter(stdout), width: widthOf(stdout), pause: time.Second}
	return p.main(ctx, args[1:], stderr)
}

// Run is Main for a caller that provides the connections to the daemon. The words follow the program name.
func Run(ctx context.Context, words []string, out io.Writer, dial func(context.Context) (net.Conn, error)) int {
	p := &program{in: os.Stdin, out: bufio.NewWriter(out), pause: time.Second}
	return p.main(context.WithValue(ctx, dialKey{}, dial), words, out)
}

// program is the state of one invocation.
type program struct {
	in    *os.File
	out   *bufio.Writer
	width int           // of the terminal; 0 if out is not a terminal
	pause time.Duration // between polls of a watched command
	// question is what submit asks in a terminal, once it has shown the plan.
	question question
}

func (p *program) main(ctx context.Context, words []string, stderr io.Writer) int {
	app := p.app(stderr)
	typed := scan(app, words)
	var err error
	switch {
	case len(words) > 1 && words[0] == completeCommand:
		p.complete(ctx, app, words[1:])
	case typed.enabled("help"), typed.isUnknown():
		err = p.help(typed)
	default:
		// The flag is added after the scan, so that a command does not accept it.
		app.Flags = append(app.Flags, &cli.BoolFlag{Name: "version", Aliases: []string{"v"}, Hidden: true})
		err = app.RunContext(ctx, append([]string{app.Name}, typed.ordered()...))
	}
	if slices.Equal(typed.path, []string{"alarm", "list"}) {
		err = p.asPlugin(err, typed.enabled("json"))
	}
	if flushErr := p.out.Flush(); flushErr != nil && err == nil {
		err = fmt.Errorf("cannot write the output: %w", flushErr)
	}
	return reportError(err, stderr, typed.enabled("json"))
}

func (p *program) app(stderr io.Writer) *cli.App {
	app := &cli.App{
		Name:        "virtlvm",
		Usage:       "Manage KVM guests and their volumes on shared LVM storage",
		UsageText:   "virtlvm COMMAND [ARGUMENTS] [OPTIONS]",
		Description: description("Options can precede or follow the arguments. Run `virtlvm help COMMAND` for details of a command. See virtlvm(8) for input formats and exit codes.", "virtlvm status"),
		Version:     version.Version,
		Writer:      p.out,
		ErrWriter:   stderr,
		Flags: []cli.Flag{
			boolFlag("json", "Print results and errors as JSON"),
			&cli.StringFlag{Name: "host", Usage: "Run the command on `HOST`", EnvVars: []string{hostVariable}},
			&cli.StringFlag{Name: "socket", Usage: "Connect to the daemon at `PATH`", EnvVars: []string{socketVariable}, DefaultText: api.SocketPath},
			valueFlag("timeout", "Wait at most `DURATION` for each response", "30s; 3m for checks and lock operations; 10m for lock transfer --wait"),
			&cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "Show help"},
		},
		Commands:       p.commands(),
		HideHelp:       true,
		HideVersion:    true, // the library's flag is a global variable, which each run writes
		Before:         func(c *cli.Context) error { return resolveFlag(c, "timeout", "DURATION") },
		Action:         p.noCommand,
		OnUsageError:   onUsageError,
		ExitErrHandler: func(*cli.Context, error) {}, // see reportError
	}
	disableBuiltinHelp(app.Commands)
	return app
}

// subjectPrograms heads the commands that the overview omits.
const subjectPrograms = "Used by other programs"

// commands lists the top-level commands in the order of the help.
func (p *program) commands() []*cli.Command {
	return slices.Concat(
		subject("Guests", p.listCommand(), p.topCommand(), p.guestCommand(), p.snapshotCommand(), p.backupCommand(), p.haCommand()),
		subject("Volumes", p.volumeCommand(), p.vgCommand(), p.runCommand()),
		subject("Locks", p.lockCommand()),
		subject("Hosts", p.hostCommand(), p.clusterCommand(), p.peerCommand(), p.accessCommand()),
		subject("Monitoring", p.statusCommand(), p.alarmCommand(), p.notifyCommand(), p.checkCommand(), p.logCommand(), p.auditCommand(),
			p.eventsCommand(), p.hooksCommand()),
		subject("Journal", p.commandCommand()),
		subject("Installation", p.setupCommand(p.localHost), p.selftestCommand(), p.configCommand(), p.reportCommand(), p.versionCommand()),
		subject(subjectPrograms, p.inventoryCommand(), p.relayCommand(), p.leaseLostCommand()),
		[]*cli.Command{
			alias("guests", p.guestListCommand()),
			alias("volumes", p.volumeListCommand(true)),
			alias("locks", p.lockListCommand()),
			alias("hosts", p.hostListCommand()),
			alias("commands", p.commandListCommand()),
			alias("activate", p.volumeActivateCommand()),
			alias("deactivate", p.volumeDeactivateCommand()),
		},
	)
}
