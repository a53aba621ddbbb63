package cli

import (
	"cmp"
	"os"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/peer/relay"
)

func (p *program) relayCommand() *cli.Command {
	return spec{
		name:    "relay",
		summary: "Connect standard input and output to the daemon",
		text: "Started over SSH by `virtlvm --host` and by the daemons of other hosts. As a forced command in " +
			"`authorized_keys`, --peer binds a key to a host name; `virtlvm peer authorize` prints such a line. Keep " +
			"standard input open until the response arrives: closing it withdraws a pending change.",
		example: "virtlvm relay --peer kvm-b",
		flags:   []cli.Flag{valueFlag("peer", "Identify the caller as the daemon of the host `NAME`", "")},
		prepare: func(c *cli.Context) error { return c.Set("host", "") }, // a login script may set VIRTLVM_HOST
		run: func(c *cli.Context, _ []string) error {
			if terminal(os.Stdin) || terminal(os.Stdout) {
				return usageError("`virtlvm relay` cannot run on a terminal; start it with `ssh -T`, or use `virtlvm --host`")
			}
			o := relay.Options{Socket: c.String("socket"), Peer: c.String("peer")}
			switch {
			case c.IsSet("peer"):
				if err := api.CheckHostName(o.Peer); err != nil {
					return usageError("--peer: %v", err)
				}
				o.Socket = cmp.Or(o.Socket, api.PeerSocketPath)
			case o.Socket == "":
				o.Socket, o.ReadOnly = api.SocketPath, api.ReadOnlySocketPath
			}
			return relay.Run(c.Context, os.Stdin, os.Stdout, o)
		},
	}.command()
}
