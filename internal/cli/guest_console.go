package cli

import (
	"bufio"
	"context"
	"io"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/console"
)

func (p *program) guestConsoleCommand() *cli.Command {
	return spec{
		name:    "guest console",
		args:    "GUEST",
		summary: "Connect to the serial console or the display of a guest",
		text: "Connects the terminal to the serial console of a guest on any host; press Ctrl-] to leave. The console reconnects " +
			"after a migration or reboot.\n\n" +
			"With --vnc, offers the guest's display on a local port until you press Ctrl-C. Only your own user can connect to it, " +
			"also through `ssh -L`. After a migration, connect the viewer to the same port again.",
		example: "virtlvm guest console web1",
		flags: []cli.Flag{
			boolFlag("vnc", "Open the display instead of the serial console"),
			&cli.IntFlag{Name: "port", Usage: "With --vnc, listen on port `N` of 127.0.0.1", DefaultText: "a free one"},
			boolFlag("stdio", "Pass one connection through standard input and output, unchanged"),
			boolFlag("force", "Disconnect another user of the serial console"),
		},
		run: func(c *cli.Context, args []string) error {
			if c.IsSet("port") && (!c.Bool("vnc") || c.Bool("stdio")) {
				return misuse(c, "--port requires --vnc, and excludes --stdio")
			}
			conn, done, err := connect(c)
			if err != nil {
				return err
			}
			defer done()
			q := api.ConsoleRequest{Guest: args[0], VNC: c.Bool("vnc"), Force: c.Bool("force")}
			stream, err := conn.Console(c.Context, q)
			if err != nil {
				return err
			}
			q.Force = false // two users must not take it from each other in turn
			s := console.Session{In: p.in, Out: flushing{p.out}, Notes: c.App.ErrWriter, Open: func(ctx context.Context) (io.ReadWriteCloser, error) { return conn.Console(ctx, q) }}
			switch {
			case c.Bool("stdio"):
				s.Pass(c.Context, stream)
				return nil
			case q.VNC:
				if err := stream.Close(); err != nil {
					return err
				}
				return s.Listen(c.Context, c.Int("port"))
			}
			return s.Serial(c.Context, stream)
		},
	}.command()
}

// flushing writes without delay.
type flushing struct{ out *bufio.Writer }

func (f flushing) Write(b []byte) (int, error) {
	n, err := f.out.Write(b)
	if err != nil {
		return n, err
	}
	return n, f.out.Flush()
}
