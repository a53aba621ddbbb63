package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) hostRemoveCommand() *cli.Command {
	question := func(_ *cli.Context, args []string) string {
		return fmt.Sprintf("Remove host %s from the cluster? It starts no guest until it is set up again.", args[0])
	}
	return p.destructive(question, spec{
		name:    "host remove",
		args:    "HOST",
		summary: "Retire a host that is down",
		text: "Ends the alarm for HOST, deletes its peer keys and pending notices, and takes it off the guests' allowed hosts. " +
			"The plan and the result name the guests that only HOST defines, which are lost with it. " +
			"The command is refused while HOST has the only copy of a secret that a guest, a detached volume or a backup needs. " +
			"HOST must be dead in `virtlvm host list`. It can join again with `virtlvm setup`. Requires root.",
		example: "virtlvm host remove kvm-c",
		flags:   backgroundFlags(boolFlag("lose-secrets", "Remove HOST even if a needed secret, and all that it encrypts, is lost with it")),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindHostRemove, api.HostRemoveArgs{Host: args[0], LoseSecrets: c.Bool("lose-secrets")})
		},
	})
}
