package cli

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) guestResetStateCommand() *cli.Command {
	return spec{
		name:    "guest reset-state",
		args:    "GUEST",
		summary: "Delete the UEFI variables or the TPM state of a stopped guest",
		text: "Deletes the selected state on every host that defines the guest, and in the record of a registered guest. At the " +
			"next start, libvirt creates the NVRAM from its template and a new TPM. Boot entries and enrolled keys are lost. " +
			"A copy of the TPM state is kept, because it may unlock the disks; the result says where. " +
			"The guest must be shut off and have no managed-save " +
			"image. The result names the hosts that were not reached.",
		example: "virtlvm guest reset-state web1 --nvram",
		flags:   backgroundFlags(boolFlag("nvram", "Reset the UEFI variables"), boolFlag("tpm", "Reset the emulated TPM"), yesFlag()),
		run: func(c *cli.Context, args []string) error {
			a := api.ResetStateArgs{Guest: args[0], NVRAM: c.Bool("nvram"), TPM: c.Bool("tpm")}
			var what []string
			if a.NVRAM {
				what = append(what, "UEFI variables")
			}
			if a.TPM {
				what = append(what, "TPM state")
			}
			if len(what) == 0 {
				return misuse(c, "specify --nvram, --tpm or both")
			}
			question := fmt.Sprintf("Delete the %s of guest %s? The stored keys will be lost.", strings.Join(what, " and "), a.Guest)
			return p.submitLoss(c, api.KindGuestResetState, a, a.Guest, question)
		},
	}.command()
}
