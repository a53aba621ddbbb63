package cli

import (
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) volumeSnapshotCommand() *cli.Command {
	return spec{
		name:    "volume snapshot",
		args:    "VOLUME",
		summary: "Create a point-in-time copy of a volume",
		text: "Creates a full copy in a new volume or file. For a running guest, libvirt copies the disk as it was when the " +
			"command started; if the guest agent is available, the file systems are frozen for that moment. An unused " +
			"volume is copied and verified with qemu-img. If the command fails, the incomplete copy is removed.\n\n" +
			"A volume is created by the host that holds the source, unless --host is specified. A file is created on the " +
			"selected host or, if the guest runs on another one, there. " + filePolicy,
		example: "virtlvm volume snapshot vm1:vda --to-volume vg_san/vm1-monday",
		needs:   "{--to-volume VOLUME | --to-file FILE}",
		flags: backgroundFlags(
			valueFlag("to-volume", "Destination `VOLUME`", ""),
			valueFlag("to-file", "Destination `FILE`", ""),
			&cli.StringFlag{Name: "to", Hidden: true},
			valueFlag("from-format", "`FORMAT` of the source: raw or qcow2", declaredFormat, "format"),
			formatFlag("to-format", "the snapshot", "the source format"),
			bandwidthFlag("the copy of an unused volume"),
		),
		run: func(c *cli.Context, args []string) error {
			to, err := snapshotDestination(c)
			if err != nil {
				return err
			}
			return p.submit(c, api.KindVolumeSnapshot, api.SnapshotArgs{
				Volume: args[0], To: to, Format: c.String("from-format"), ToFormat: c.String("to-format"), Bandwidth: c.Int64("bandwidth"),
			})
		},
	}.command()
}

// snapshotDestination returns VG/LV or the absolute path of a file.
func snapshotDestination(c *cli.Context) (string, error) {
	switch to, file := c.String("to"), c.String("to-file"); {
	case given(c, "to-volume", "to-file", "to") != 1:
		return "", misuse(c, "specify either --to-volume or --to-file")
	case filepath.IsAbs(to) && !strings.HasPrefix(to, "/dev/"):
		return to, nil
	case to != "":
		return resolveVolume(c, to)
	case file == "":
		return c.String("to-volume"), nil
	case strings.HasPrefix(file, "/dev/"):
		return "", usageError("--to-file: %s is a device path; use --to-volume", file)
	case strings.HasSuffix(file, "/"):
		return "", usageError("--to-file: %s is a directory; add a file name", file)
	case !filepath.IsAbs(file) && c.String("host") != "":
		return "", usageError("--to-file requires an absolute path when used with --host")
	default:
		return filepath.Abs(file)
	}
}
