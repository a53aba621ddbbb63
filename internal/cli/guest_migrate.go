package cli

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

func (p *program) guestMigrateCommand() *cli.Command {
	job := guestJob{kind: api.KindGuestMigrate, parallel: parallelCopies}
	var selected []api.ClusterGuest
	job.selected = func(c *cli.Context, guests []api.ClusterGuest) error {
		selected = guests
		return checkHostOption(c, "to-host") // all of them may be skipped
	}
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		return api.MigrateArgs{
			Guest: guest, To: c.String("to-host"), URI: c.String("uri"),
			Persistent: c.Bool("persistent"), UndefineSource: c.Bool("undefine-source"),
			Offline: c.Bool("offline"), With: companions(selected, guest, c.String("to-host")), MigrationOptions: migrationOptions(c),
		}, nil
	}
	job.needless = func(c *cli.Context, g api.ClusterGuest, named bool) string {
		switch {
		case g.State != api.Unknown && g.Host != "" && g.Host == c.String("to-host"):
			return "it is already on " + g.Host
		case c.Bool("offline") && g.State == api.GuestShutOff && slices.Equal(g.DefinedOn, []string{c.String("to-host")}):
			return "it is already on " + g.DefinedOn[0]
		case c.Bool("offline"):
			return ""
		}
		return unlessShutOff(c, g, named)
	}
	migrate := p.forGuests(spec{
		name:    "guest migrate",
		summary: "Migrate guests to another host",
		text: "Runs `virsh migrate --live` in the background and verifies where the guest runs afterwards, even if virsh, a " +
			"connection or a daemon fails. You can submit the command on any host. libvirt on the source must be able to " +
			"log in to the destination as root over SSH without a password. The migration is refused if the destination " +
			"lacks something that the guest requires. A busy guest is given a longer downtime, and is then throttled; if that does not " +
			"suffice, the migration is aborted.\n\n" +
			"Without --to-host, each guest goes to the most suitable other host, as in a drain. " +
			"The destination must be one of the guest's allowed hosts. To migrate a member of a keep-together group, select all " +
			"members that are running.\n\n" +
			"Without --persistent, an unregistered guest is transient on the destination. To relocate a guest permanently, running " +
			"or not, use `virtlvm guest move --to-host`.\n\n" +
			"With --offline, transfers the definition, NVRAM, TPM state and retained locks of a guest that is shut off. " +
			"This implies --persistent.",
		example:       "virtlvm guest migrate vm1 --to-host kvm-b --persistent --undefine-source",
		destination:   "to-host",
		isDestination: isNoGuest,
		flags: migrationFlags("the migration",
			valueFlag("to-host", "Destination `HOST`; a libvirt URI also sets --uri", "the most suitable one", "to"),
			boolFlag("persistent", "Define the guest on the destination"),
			boolFlag("undefine-source", "With --persistent, remove the definition from the source"),
			boolFlag("offline", "Migrate a guest that is shut off"),
			valueFlag("uri", "libvirt `URI` of the destination", "qemu+ssh://HOST/system"),
		),
		prepare: func(c *cli.Context) error {
			if c.IsSet("to-host") && c.String("to-host") == "" { // as from an unset shell variable
				return misuse(c, "--to-host must not be empty")
			}
			if ref, err := parse.Host(c.String("to-host")); err == nil && ref.Host != parse.Localhost {
				return c.Set("uri", cmp.Or(c.String("uri"), ref.URI))
			}
			return nil
		},
	}, job)
	migrate.ArgsUsage += " [HOST]" // for the completion
	return migrate
}

// isNoGuest reports whether the last argument of guest migrate is its destination. It is, unless it certainly selects guests and
// names no host, so that a mistyped host sends no guest elsewhere.
func isNoGuest(c *cli.Context, argument string) bool {
	hosts, err := askCluster(c, (*client.Client).Peers)
	if err != nil || slices.ContainsFunc(peerMembers(hosts), func(m parse.Member) bool { return m.Name == argument }) {
		return true
	}
	all, err := askCluster(c, (*client.Client).ClusterGuests)
	return err != nil || len(guestsNamed(all, argument))+len(matching(all, argument)) == 0
}

// companions returns the other selected members of a guest's keep-together group that may follow it to a host, or to any if to is "".
func companions(selected []api.ClusterGuest, guest, to string) []string {
	i := slices.IndexFunc(selected, func(g api.ClusterGuest) bool { return g.Name == guest })
	if i < 0 || selected[i].Rules.Together == "" {
		return nil
	}
	var names []string
	for _, other := range selected {
		mayFollow := to == "" || other.Rules.Allows(to)
		if other.Name != guest && other.Rules.Together == selected[i].Rules.Together && mayFollow {
			names = append(names, other.Name)
		}
	}
	return names
}

func moveQuestion(c *cli.Context, args []string) string {
	if !c.Bool("delete-source") {
		return ""
	}
	return "Move guest " + args[0] + ", and delete its old volumes?"
}

func (p *program) guestMoveCommand() *cli.Command {
	return p.destructive(moveQuestion, spec{
		name:    "guest move",
		args:    "GUEST",
		summary: "Move a guest to a volume group, a directory or another host",
		text: "With --to-vg or --to-dir, copies the guest's disks to new volumes or files that are named after their sources. " +
			"The guest switches to them only after all disks have been copied. --to-vg takes the snapshots along and, without --disk, " +
			"the guest's record. The old volumes remain until `virtlvm volume prune`, unless you specify --delete-source.\n\n" +
			"--to-vg moves a disk in a file, or on a block device such as a LUN, only if you select it with --disk. A file is then " +
			"renamed. A block device stays unchanged, and nothing marks it as outdated.\n\n" +
			"With --to-host alone, no disk data is copied. A running guest is migrated live; for a guest that is shut off, the " +
			"NVRAM, TPM state and retained locks are transferred. The definition moves to the destination. Add --to-vg or " +
			"--to-dir to copy the disks that the destination cannot access.\n\n" +
			"You can submit the command on any host.",
		example: "virtlvm guest move vm1 --to-vg vg_two --plan",
		needs:   "{--to-vg VG | --to-dir DIR | --to-host HOST}",
		flags: migrationFlags("all copies together, and a migration,",
			valueFlag("to-vg", "Move the disks to the volume group `VG`", ""),
			valueFlag("to-dir", "Move the disks to files in the directory `DIR`", ""),
			valueFlag("to-host", "Destination `HOST`", ""),
			&cli.StringSliceFlag{
				Name: "disk", Usage: "Move only `DISK`, a target such as vda, a volume, a file or a block device; can be repeated",
				DefaultText: "the writable disks outside the destination",
			},
			thinFlag(),
			boolFlag("with-backing", "With --to-vg, also copy templates and other backing images, and link the disks to the copies"),
			boolFlag("delete-source", "After the move has succeeded, delete the volumes that it has superseded"),
			valueFlag("name", "`NAME` of the new volume or file, with a single --disk", "derived from the source"),
			valueFlag("to-format", "`FORMAT` of the new disks: raw or qcow2", "unchanged", "format"),
		),
		run: func(c *cli.Context, args []string) error {
			if given(c, "to-vg", "to-dir", "to-host") == 0 {
				return misuse(c, "a destination is required")
			}
			if given(c, "to-vg", "to-dir") > 1 {
				return misuse(c, "--to-vg and --to-dir cannot be used together")
			}
			if dir := c.String("to-dir"); dir != "" && !filepath.IsAbs(dir) {
				return usageError("--to-dir requires an absolute path, because the command may run on another host")
			}
			move := api.GuestMoveArgs{
				Guest: args[0], Thin: c.Bool("thin"), ToVG: c.String("to-vg"), ToDir: c.String("to-dir"), ToHost: c.String("to-host"),
				Name: c.String("name"), Format: c.String("to-format"), Backing: c.Bool("with-backing"), MigrationOptions: migrationOptions(c),
				DeleteSource: c.Bool("delete-source"),
			}
			for _, disk := range c.StringSlice("disk") {
				if !filepath.IsAbs(disk) || strings.HasPrefix(disk, "/dev/") {
					resolved, err := resolveDisk(c, disk)
					switch {
					case err == nil:
						disk = resolved
					case !filepath.IsAbs(disk): // otherwise it may be a block device, which the guest's host looks for
						return err
					}
				}
				move.Disks = append(move.Disks, disk)
			}
			return p.submit(c, api.KindGuestMove, move)
		},
	})
}

func downtimeFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "max-downtime", Usage: "Pause a busy guest for at most `DURATION` to complete its migration", DefaultText: "migration.max_downtime",
		Action: func(_ *cli.Context, text string) error {
			// virsh takes milliseconds, but a bare number would mean seconds here.
			if d, err := parse.Duration(text); err != nil || d < time.Millisecond || strings.Trim(text, "0123456789., ") == "" {
				return usageError("--max-downtime must be at least 1ms, and needs a unit, as in 500ms or 2s")
			}
			return nil
		},
	}
}

// migrationFlags adds the options of api.MigrationOptions. limited names what --bandwidth applies to.
func migrationFlags(limited string, flags ...cli.Flag) []cli.Flag {
	converge := boolFlag("auto-converge", "Throttle a busy guest at once, instead of raising the downtime first")
	return backgroundFlags(append(flags, downtimeFlag(), converge, bandwidthFlag(limited))...)
}

func migrationOptions(c *cli.Context) api.MigrationOptions {
	return api.MigrationOptions{
		AutoConverge: c.Bool("auto-converge"), MaxDowntime: c.Duration("max-downtime").Milliseconds(), Bandwidth: c.Int64("bandwidth"),
	}
}
