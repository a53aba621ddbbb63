package cli

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/plaintext"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// newGuestCommands are the commands that create a guest.
func (p *program) newGuestCommands() []*cli.Command {
	return []*cli.Command{p.guestCreateCommand(), p.guestImportCommand()}
}

// newGuestFlags adds the options that all of newGuestCommands have.
func newGuestFlags(flags ...cli.Flag) []cli.Flag {
	return backgroundFlags(append(slices.Concat(flags, followUpFlags()),
		valueFlag("cpu", "CPU `MODEL`, host-model or host-passthrough, then any of ,+FEATURE and ,-FEATURE", "the best model of all hosts"),
		valueFlag("machine", "Machine `TYPE`: q35, pc, or one of their versions", "chosen for the guest"),
		valueFlag("os", "Prepare the hardware for `SYSTEM`: linux or windows", "linux, or what an imported guest states"),
		bandwidthFlag("the copy"),
		boolFlag("print-xml", "Print the definition without changing anything"),
	)...)
}

func (p *program) guestCreateCommand() *cli.Command {
	var media verbatimList
	return spec{
		name:    "guest create",
		args:    "NAME...",
		needs:   "--image IMAGE|--cdrom ISO|--pxe",
		summary: "Create guests from an image or an installation medium",
		text: "Creates and registers a guest with the thin disk `NAME-vda`, virtio devices, a guest agent channel, a serial " +
			"console, a private VNC display, an empty CD drive, and a CPU model and machine type that all hosts can run. The guest can " +
			"migrate at once. If the command fails, nothing remains, except that a guest which cannot start is kept. Change " +
			"other properties afterwards with `virtlvm guest set`.\n\n" + networkHelp + "\n\n" +
			"--os windows implies UEFI with Secure Boot, a TPM, local time and the Hyper-V features of all hosts, and raises the defaults to 2 CPUs, " +
			"4G of memory and a disk of 64G. An installation without a second --cdrom for the virtio drivers gets a SATA disk and an e1000e card.\n\n" +
			"--ssh-key, --user-data, --network-config and --ip add a cloud-init seed as the disk `NAME-vdb`. A cloud image needs a key " +
			"or user-data to allow a login. The three files are read by the CLI, and `-` is standard input. Images and " +
			"installation media are read on the selected host.\n\n" + addressHelp + "\n\n" + filePolicy,
		example: "virtlvm guest create web1 --image debian-13-generic-amd64.qcow2 --size 20G --ssh-key ~/.ssh/id_ed25519.pub --start",
		flags: newGuestFlags(append([]cli.Flag{
			valueFlag("image", "Copy `IMAGE`, a file or a template, to the disk", ""),
			boolFlag("linked", "Use the template as a backing image instead of copying it"),
			&cli.GenericFlag{Name: "cdrom", Value: &media, Usage: "Install from `ISO`, a volume or a file, which is copied to a volume; repeat it for a driver CD"},
			boolFlag("pxe", "Boot from the network as long as the disk is not bootable"),
			valueFlag("size", "`SIZE` of the disk", "that of the image, otherwise 20G"),
			valueFlag("memory", "`SIZE` of the memory, in MiB or with a unit", "1G"),
			&cli.IntFlag{Name: "cpus", Aliases: []string{"vcpus"}, Usage: "Number `N` of virtual CPUs", Value: 1},
			maxCPUsFlag("some room for Linux, unless it is small"),
			maxMemoryFlag("no room"),
			diskLimitFlag(),
			cpuWeightFlag(),
			valueFlag("vg", "Create the volumes in the volume group `VG`", "that of the template, or the only one", "to-vg"),
			boolFlag("uefi", "Boot with UEFI instead of the BIOS"),
			boolFlag("tpm", "Add an emulated TPM 2.0"),
		}, setupFlags("the only network")...)...),
		run: func(c *cli.Context, args []string) error {
			a := api.GuestCreateArgs{
				Linked: c.Bool("linked"), PXE: c.Bool("pxe"), OS: strings.ToLower(c.String("os")), VG: c.String("vg"),
				UEFI: c.Bool("uefi"), TPM: c.Bool("tpm"), Bandwidth: c.Int64("bandwidth"),
				CPU: c.String("cpu"), Machine: c.String("machine"),
			}
			if len(media) > 2 {
				return misuse(c, "--cdrom can be specified at most twice")
			}
			both := slices.Concat(media, []string{"", ""})
			a.CDROM, a.Drivers = both[0], both[1]
			for _, read := range []func(*cli.Context, *api.GuestCreateArgs) error{readHardware, readSources, readSetup} {
				if err := read(c, &a); err != nil {
					return err
				}
			}
			limits, err := readLimits(c)
			if err != nil {
				return err
			}
			a.LimitChange = limits
			return p.makeGuests(c, api.KindGuestCreate, args, a.Addressing, func(name string, addresses api.Addressing) any {
				one := a
				one.Name = name
				one.Addressing = addresses
				return one
			})
		},
	}.command()
}

func readHardware(c *cli.Context, a *api.GuestCreateArgs) error {
	for name, count := range map[string]*int{"cpus": &a.CPUs, "max-cpus": &a.MaxCPUs} {
		if !c.IsSet(name) {
			continue
		}
		if *count = c.Int(name); *count < 1 {
			return usageError("--%s must be at least 1", name)
		}
	}
	for name, bytes := range map[string]*int64{"size": &a.Size, "memory": &a.Memory, "max-memory": &a.MaxMemory} {
		if !c.IsSet(name) {
			continue
		}
		size, err := parse.Size(c.String(name))
		switch *bytes = size.Bytes; {
		case err != nil:
			return usageError("--%s: %v", name, err)
		case size.Sign != 0:
			return usageError("--%s: specify the size without a sign", name)
		case size.Bytes == 0 && name == "max-memory":
			return usageError("--max-memory must be at least the memory of the guest")
		case size.Unitless && name != "size" && size.Bytes < 1<<24: // as for virt-install
			*bytes <<= 20
		}
	}
	return nil
}

func readSources(c *cli.Context, a *api.GuestCreateArgs) (err error) {
	if a.Image = c.String("image"); a.Image+a.CDROM == "" && !a.PXE {
		return misuse(c, "--image, --cdrom or --pxe is required")
	}
	for _, source := range []*string{&a.Image, &a.CDROM, &a.Drivers} {
		if err == nil {
			*source, err = fileOrVolume(c, *source)
		}
	}
	return err
}

// fileOrVolume returns the absolute path of a file, or VG/LV. A name that can be both is a volume if that exists.
func fileOrVolume(c *cli.Context, text string) (string, error) {
	if text == "" {
		return "", nil
	}
	if guest, target, ok := splitDiskName(text); ok {
		if _, missing := os.Stat(text); missing != nil {
			return volumeOfDisk(c, guest, target)
		}
	}
	if name, ok := parse.Volume(text); ok && !strings.HasPrefix(text, ".") {
		_, missing := os.Stat(text)
		if missing != nil && !strings.HasPrefix(text, "/") && isInManagedVG(c, name) { // the command reports a missing volume
			return name, nil
		}
		switch _, err := askCluster(c, getVolume(name)); {
		case err == nil:
			return name, nil
		case missing != nil && !strings.HasPrefix(text, "/"):
			return "", fmt.Errorf("there is no file %s, and no such volume: %w", text, err)
		}
	}
	return absoluteFile(c, text)
}

// isInManagedVG is much cheaper than a query for the volume, which finds all its users.
func isInManagedVG(c *cli.Context, volume string) bool {
	status, err := askCluster(c, (*client.Client).Status)
	vg, _, _ := strings.Cut(volume, "/")
	return err == nil && slices.ContainsFunc(status.VGs, func(g api.VG) bool { return g.Name == vg && g.InScope })
}

func readCloudInit(c *cli.Context, a *api.GuestCreateArgs) (err error) {
	for _, file := range c.StringSlice("ssh-key") {
		keys, err := readPublicKeys(c, file)
		if err != nil {
			return err
		}
		a.SSHKeys = append(a.SSHKeys, keys...)
	}
	for name, text := range map[string]*string{"user-data": &a.UserData, "network-config": &a.NetworkConfig} {
		if c.IsSet(name) && err == nil {
			*text, err = readText(c, name, c.String(name))
		}
	}
	return err
}

// readPublicKeys returns the keys in a file, or the argument if it is a key itself.
func readPublicKeys(c *cli.Context, file string) (keys []string, err error) {
	text := file
	if !strings.Contains(api.OneLine(file), " AAAA") {
		if text, err = readText(c, "ssh-key", file); err != nil {
			return nil, err
		}
	}
	if strings.Contains(text, "BEGIN SSH2 PUBLIC KEY") {
		return nil, usageError("--ssh-key: %s is in the format of PuTTY (RFC 4716); convert it with %s",
			file, api.Advise("ssh-keygen -i -f %s", file))
	}
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			keys = append(keys, line)
		}
	}
	for _, key := range keys {
		if !strings.Contains(key, "AAAA") || strings.Contains(text, "PRIVATE KEY") { // it must not reach the journal
			keys = nil
		}
	}
	if len(keys) == 0 {
		return nil, usageError("--ssh-key: %s is not a public key in the format of OpenSSH; specify a file such as ~/.ssh/id_ed25519.pub", file)
	}
	return keys, nil
}

// readText returns the file of an option as UTF-8 with Unix line endings. It can be compressed with gzip.
func readText(c *cli.Context, option, path string) (string, error) {
	in := c.App.Reader
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", usageError("--%s: %v", option, err)
		}
		defer func() { _ = f.Close() }()
		in = f
	}
	data, err := readUnpacked(in)
	if err != nil {
		return "", usageError("--%s: cannot read %s: %v", option, path, err)
	}
	text, err := plaintext.Decode(data)
	if err != nil {
		return "", usageError("--%s: cannot read %s: %v", option, path, err)
	}
	if strings.TrimSpace(text) == "" {
		return "", usageError("--%s: %s is empty", option, path)
	}
	return text, nil
}

func readUnpacked(in io.Reader) ([]byte, error) {
	data, err := readSmall(in)
	if err != nil || !bytes.HasPrefix(data, []byte("\x1f\x8b")) {
		return data, err
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		data, err = readSmall(unpacked)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot decompress it: %w", err)
	}
	return data, nil
}

func readSmall(in io.Reader) ([]byte, error) {
	const limit = 256 << 10
	data, err := io.ReadAll(io.LimitReader(in, limit+1))
	if len(data) > limit {
		return nil, fmt.Errorf("the text is larger than %d KiB", limit>>10)
	}
	return data, err
}
