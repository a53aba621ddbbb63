package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) guestRenameCommand() *cli.Command {
	return spec{
		name:    "guest rename",
		args:    "GUEST NAME",
		summary: "Rename a stopped guest on all hosts",
		text: "Gives the guest a name that no other guest has on any host. It keeps its UUID, NVRAM, TPM state, snapshots, " +
			"registration and restart policy, and its next backup continues the chain. No volume is renamed. A host that is " +
			"down renames its copy when it returns.\n\n" +
			"A timer virtlvm-backup@GUEST.timer is not changed, and fails until you enable it for the new name.",
		example: "virtlvm guest rename web1 web1-old",
		flags:   backgroundFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindGuestRename, api.GuestRenameArgs{Guest: args[0], Name: args[1]})
		},
	}.command()
}
