package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func thinFlag() cli.Flag {
	return boolFlag("thin", "Use qcow2 on a small logical volume that grows as the guest writes")
}

// knownSize formats a size for which 0 means unknown.
func knownSize(n int64) string {
	if n == 0 {
		return ""
	}
	return api.FormatSize(n)
}

func (p *program) volumeCompactCommand() *cli.Command {
	return spec{
		name:    "volume compact",
		args:    "VOLUME",
		summary: "Return unused space to the volume group",
		text: "Rewrites a qcow2 image without its discarded and zeroed blocks, and reduces the " +
			"logical volume. The volume is thin afterwards. `virtlvm volume list` shows an estimate of the gain.\n\n" +
			"Rewriting temporarily needs free space for the data. The disk of a running guest is copied twice, and keeps its name " +
			"but not its UUID. For an idle volume without that space, or with encryption or internal " +
			"snapshots, only the space behind the image is returned. If the host fails, repeat the command on any host.",
		example: "virtlvm volume compact vm1:vda",
		flags:   backgroundFlags(formatFlag("format", "the volume", declaredFormat), bandwidthFlag("the copy")),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindVolumeCompact, api.CompactArgs{Volume: args[0], Format: c.String("format"), Bandwidth: c.Int64("bandwidth")})
		},
	}.command()
}
