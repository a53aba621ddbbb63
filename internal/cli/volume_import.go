package cli

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

const filePolicy = "Users other than root are limited to files under `snapshot_dirs` of virtlvm.toml(5) and libvirt's directory pools."

func (p *program) volumeImportCommand() *cli.Command {
	return spec{
		name:    "volume import",
		args:    "FILE VOLUME",
		summary: "Copy a disk image to a new volume",
		text: "Checks the image in a file or block device on the selected host, copies it and verifies the copy. The source " +
			"is not modified. If the command fails, the incomplete volume is removed.\n\n" +
			"With --template --replace, an existing template keeps its volume, and the image goes to a new one with the date in its " +
			"name. `guest create` and `volume create --backing` then take the newest image for VOLUME. Existing guests keep theirs, " +
			"which `virtlvm volume prune` deletes once nothing needs it.\n\n" + filePolicy,
		example: "virtlvm volume import /srv/debian.qcow2 vg_san/debian --template --replace",
		flags: backgroundFlags(
			valueFlag("format", "`FORMAT` of the source: raw, qcow2, vmdk or vhdx", "detected", "from-format"),
			formatFlag("to-format", "the volume", "raw unless the source is qcow2"),
			thinFlag(),
			boolFlag("template", "Make the volume a template"),
			boolFlag("replace", "With --template, give new guests this image if the template exists"),
			boolFlag("allow-external", "Read the backing files, data files and extents that the image names (root only)"),
			bandwidthFlag("the copy"),
		),
		run: func(c *cli.Context, args []string) error {
			source, err := absoluteFile(c, args[0])
			if err != nil {
				return err
			}
			return p.submit(c, api.KindVolumeImport, api.ImportArgs{
				Source: source, Volume: args[1], Format: c.String("format"), ToFormat: c.String("to-format"),
				Thin: c.Bool("thin"), AllowExternal: c.Bool("allow-external"), Bandwidth: c.Int64("bandwidth"),
				Template: c.Bool("template"), Replace: c.Bool("replace"),
			})
		},
	}.command()
}

func (p *program) volumeExportCommand() *cli.Command {
	return spec{
		name:    "volume export",
		args:    "VOLUME FILE",
		summary: "Copy a volume to a new file",
		text: "Creates a sparse file on the selected host. If a guest runs with the volume on another host, the file is created " +
			"there, and the result says so. An unused " +
			"volume is copied and verified. For a running guest, the file contains the disk as it was when the command " +
			"started. The file appears only when it is complete, and never replaces another file.\n\n" + filePolicy,
		example: "virtlvm volume export vm1:vda /srv/vm1.qcow2",
		flags: backgroundFlags(
			valueFlag("from-format", "`FORMAT` of the volume: raw or qcow2", declaredFormat),
			valueFlag("to-format", "`FORMAT` of the file: raw or qcow2", "from the extension, or else the volume's", "format"),
			bandwidthFlag("the copy of an unused volume"),
		),
		run: func(c *cli.Context, args []string) error {
			file, err := absoluteFile(c, args[1])
			if err != nil {
				return err
			}
			return p.submit(c, api.KindVolumeExport, api.ExportArgs{
				Volume: args[0], File: file, Format: c.String("from-format"), ToFormat: c.String("to-format"), Bandwidth: c.Int64("bandwidth"),
			})
		},
	}.command()
}

// absoluteFile makes a path absolute. It keeps "..", whose meaning depends on symbolic links.
func absoluteFile(c *cli.Context, path string) (string, error) {
	switch {
	case path == "" || path == "-" || strings.Contains(path, "://"):
		return "", usageError("%q is not the path of a file; pipes and URLs are not supported", path)
	case strings.HasSuffix(path, "/"):
		return "", usageError("%s is a directory; add a file name", path)
	case filepath.IsAbs(path):
		return path, nil
	case c.String("host") != "":
		return "", usageError("%s is a relative path; specify an absolute path with --host", path)
	}
	dir, err := os.Getwd()
	return strings.TrimSuffix(dir, "/") + "/" + strings.TrimPrefix(path, "./"), err
}
