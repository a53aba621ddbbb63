package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/client"
)

func (p *program) hostNetworksCommand() *cli.Command {
	return spec{
		name:    "host networks",
		summary: "List the networks to which guests can be connected",
		text:    "Lists the active libvirt networks, and then the bridges, that all live hosts have. These are the names for --network.",
		example: "virtlvm host networks",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "networks", (*client.Client).Networks, p.names)
		},
	}.command()
}
