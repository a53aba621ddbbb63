package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) hostSyncCommand() *cli.Command {
	return spec{
		name:    "host sync",
		args:    "HOST",
		summary: "Give a new host what the guests need",
		text: "Copies to HOST the libvirt networks of the other hosts, and starts those that run there. It also copies the secrets and " +
			"network filters of the registered guests that may run on HOST, even those that were removed there, and the secrets that only " +
			"backups or detached volumes need. It overwrites nothing, and copies nothing that differs between the other hosts.\n\n" +
			"Its warnings list what is left to you, such as bridges, mounts and groups. Repeat it until there are none. Requires root.",
		example: "virtlvm host sync kvm-c",
		flags:   backgroundFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindHostSync, api.HostSyncArgs{Host: args[0]})
		},
	}.command()
}
