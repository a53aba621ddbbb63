package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

// allocationFlags adds the options of commands that allocate space.
func allocationFlags(flags ...cli.Flag) []cli.Flag {
	return backgroundFlags(append(flags,
		boolFlag("zero", "Zero the new space of a raw volume (the default)"),
		boolFlag("no-zero", "Do not zero the new space; a guest can then read data of deleted volumes"),
	)...)
}

func zeroing(c *cli.Context) api.Zeroing {
	return api.Zeroing{Zero: c.Bool("zero"), NoZero: c.Bool("no-zero")}
}

// sizeOption reads --size, which is required.
func sizeOption(c *cli.Context) (parse.Amount, error) {
	if err := required(c, "size"); err != nil {
		return parse.Amount{}, err
	}
	size, err := parse.Size(c.String("size"))
	if err != nil {
		return size, usageError("%v", err)
	}
	return size, nil
}

func (p *program) volumeCreateCommand() *cli.Command {
	return spec{
		name:    "volume create",
		args:    "VOLUME",
		summary: "Create a volume",
		text: "Creates a logical volume with autoactivation disabled. The creating host retains the " +
			"lock until a guest on any host needs the volume. If creation fails, the incomplete volume is removed.\n\n" +
			"A raw volume is zeroed, which takes as long as writing it unless the storage offloads zeroing. A qcow2 volume " +
			"needs no zeroing.\n\n" +
			"A raw volume is rounded up to whole extents. A qcow2 volume is large enough for the fully allocated image, " +
			"unless it is thin. A template is a volume that was marked with `virtlvm volume template`.",
		example: "virtlvm volume create vg_san/vm1 --size 20G",
		needs:   "--size SIZE",
		flags: allocationFlags(
			valueFlag("size", "Virtual `SIZE`, such as 20G", "with --backing, the size of the template"),
			formatFlag("format", "the volume", "raw, or qcow2 with --backing, --secret or --thin"),
			thinFlag(),
			valueFlag("backing", "Use the template `VOLUME` as the backing image", ""),
			formatFlag("backing-format", "the template", "as tagged, otherwise qcow2"),
			valueFlag("secret", "Encrypt the volume with the libvirt secret `UUID`", ""),
		),
		run: func(c *cli.Context, args []string) error {
			create := api.CreateArgs{Volume: args[0], Format: c.String("format"), Backing: c.String("backing"), BackingFormat: c.String("backing-format"), Thin: c.Bool("thin"), Zeroing: zeroing(c)}
			create.Secret = c.String("secret")
			if c.String("size") != "" || create.Backing == "" {
				size, err := sizeOption(c)
				if err != nil {
					return err
				}
				if size.Sign < 0 {
					return usageError("invalid size %q: it must be greater than zero", c.String("size"))
				}
				create.Size = size.Bytes
			}
			return p.submit(c, api.KindVolumeCreate, create)
		},
	}.command()
}

func (p *program) volumeResizeCommand() *cli.Command {
	return spec{
		name:    "volume resize",
		args:    "VOLUME",
		summary: "Grow or shrink a volume",
		text: "Changes the virtual size of a volume. New raw space is zeroed first. A running guest then sees the new size; its " +
			"partitions and file systems are not resized. Unless --host is specified, the command runs on the host that holds " +
			"the volume.\n\n" +
			"Shrinking requires --shrink and a guest that is shut off. Data beyond the new size is lost. For qcow2, the " +
			"image shrinks but the logical volume does not.\n\n" +
			"An amount with a sign applies to the size that the volume has once it is locked. A shrink is refused if another " +
			"command has resized the volume in the meantime.",
		example: "virtlvm volume resize vm1:vda --size +10G",
		needs:   "--size [+|-]SIZE",
		flags: allocationFlags(
			valueFlag("size", "New virtual `SIZE`, or with a sign the amount to add or remove", ""),
			boolFlag("shrink", "Allow a smaller size"),
			yesFlag(),
			formatFlag("format", "the volume", declaredFormat),
		),
		run: func(c *cli.Context, args []string) error {
			size, err := sizeOption(c)
			if err != nil {
				return err
			}
			if size.Sign > 0 && size.Unitless && size.Bytes < 1<<20 && !c.Bool("json") {
				warn(c, "--size has no unit, so it means bytes; for gibibytes, specify "+c.String("size")+"G")
			}
			shrink := c.Bool("shrink")
			if size.Sign < 0 || (size.Sign == 0 && shrink) {
				if err := checkShrink(c, args[0], size); err != nil {
					return err
				}
				p.question = question{shrinkQuestion(args[0], size), args[0]}
			}
			return p.submit(c, api.KindVolumeResize, api.ResizeArgs{
				Volume: args[0], Size: size.Bytes, Add: size.Sign > 0, Subtract: size.Sign < 0, Shrink: shrink,
				Format: c.String("format"), Zeroing: zeroing(c),
			})
		},
	}.command()
}

func shrinkQuestion(volume string, size parse.Amount) string {
	if size.Sign < 0 {
		return "Shrink volume " + volume + " by " + api.FormatSize(size.Bytes) + "? The data at its end will be lost."
	}
	return "Shrink volume " + volume + " to " + api.FormatSize(size.Bytes) + "? Data beyond that size will be lost."
}

// checkShrink refuses a shrink without --shrink, and sizes that mean something else to lvreduce.
func checkShrink(c *cli.Context, volume string, size parse.Amount) error {
	switch {
	case !c.Bool("shrink"):
		return usageError("a negative size discards data at the end of %s; specify --shrink to allow this", volume)
	case size.Unitless && size.Bytes < 1<<20:
		return usageError("refusing to shrink %s: --size has no unit; specify one, such as %[2]sM or %[2]sG", volume, c.String("size"))
	case size.Sign == 0 && size.Decimal:
		return usageError("refusing to shrink %s to %s: virsh reads this unit as a power of 1000, and LVM as a power of 1024; "+
			"specify a unit such as MiB or GiB, or %dB", volume, c.String("size"), size.Bytes)
	}
	return nil
}
