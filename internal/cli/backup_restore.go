package cli

import (
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) backupRestoreCommand() *cli.Command {
	return spec{
		name:    "backup restore",
		args:    "GUEST [BACKUP]",
		summary: "Restore a guest from a backup",
		text: "Copies a backup, by default the latest, to new volumes while verifying it, and restores the definition, NVRAM " +
			"and TPM state. If GUEST still exists, it must be shut off. Its previous volumes are kept, but no guest can " +
			"start from them. " + backupOrDate + "\n\n" +
			"In a terminal, the command shows its plan and asks before it replaces a guest. With --undo, a guest that is shut off gets " +
			"back the volumes, definition, NVRAM and TPM state that it had before its last restore; nothing is copied or deleted.\n\n" +
			"The volumes of a guest that no live host defines, as after the failure of its only host, may be newer than its backup. " +
			"With --keep-disks, it gets its definition from the backup and keeps these volumes; only a disk without one is restored.\n\n" +
			"A guest whose volume group, LUN or record no host has any more is restored in the same way, and keeps its registration, " +
			"automatic restart and tags.\n\n" +
			"With --name, a new guest with its own UUID and MAC addresses is defined, and GUEST is not affected. " +
			"If it has a cloud-init seed, it uses DHCP or --ip in place of the addresses of GUEST, and does not repeat its user-data. " +
			"With --start, the guest runs from the backup at once, and the directory must remain available until `virtlvm volume list` " +
			"no longer shows its volumes as restoring. " +
			"Only root can restore a backup.",
		example: "virtlvm backup restore vm1 --dir /srv/backup --name vm1-test",
		flags: backgroundFlags(
			knownDirFlag(),
			remoteFlag(),
			valueFlag("name", "Restore to a new guest called `NAME`", "", "to-guest"),
			valueFlag("to-vg", "Create the volumes in the volume group `VG`", "where the guest is now", "vg"),
			boolFlag("thin", "Create thin qcow2 volumes, whatever the originals were"),
			boolFlag("thick", "Create fully allocated volumes, whatever the originals were"),
			boolFlag("start", "Start the guest on thin overlays, and copy the data while it runs"),
			valueFlag("disk", "Restore only the disk `TARGET` to a new volume, and change no guest", ""),
			valueFlag("network", "Connect all interfaces to `NETWORK`, or remove them with none", "as in the backup"),
			boolFlag("keep-disks", "Define a guest that no live host has on its surviving volumes"),
			ipFlag(),
			gatewayFlag(),
			dnsFlag(),
			boolFlag("allow-damaged", "Restore all that is readable, and list the rest"),
			bandwidthFlag("reading"),
			boolFlag("undo", "Reverse the last restore of GUEST"),
			yesFlag(),
		),
		prepare: prepareDirOrRemote,
		run: func(c *cli.Context, args []string) error {
			if c.Bool("undo") {
				return p.undoRestore(c, args)
			}
			isEmpty := func(name string) bool { return c.IsSet(name) && c.String(name) == "" }
			if slices.ContainsFunc([]string{"name", "disk", "network"}, isEmpty) || slices.Contains(args[1:], "") {
				return misuse(c, "NETWORK, TARGET, NAME and BACKUP must not be empty")
			}
			addresses, err := readAddressing(c)
			if err != nil {
				return err
			}
			return p.restoreBackup(c, api.BackupRestoreArgs{
				Guest: args[0], Dir: c.String("dir"), Backup: optional(args[1:]), Name: c.String("name"), ToVG: c.String("to-vg"),
				Thin: c.Bool("thin"), Thick: c.Bool("thick"), Start: c.Bool("start"), Disk: c.String("disk"),
				Network: c.String("network"), AllowDamaged: c.Bool("allow-damaged"), Bandwidth: c.Int64("bandwidth"), FromRemote: fromRemote(c),
				KeepDisks: c.Bool("keep-disks"), Addressing: addresses,
			})
		},
	}.command()
}

// restoreBackup asks before it replaces a guest.
func (p *program) restoreBackup(c *cli.Context, a api.BackupRestoreArgs) error {
	if a.Name != "" || a.Disk != "" {
		return p.submit(c, api.KindBackupRestore, a)
	}
	return p.submitReviewed(c, api.KindBackupRestore, a, review{question: replacementQuestion})
}

// replacementQuestion asks nothing about the restore of a guest of which nothing is replaced.
func replacementQuestion(plan api.CommandPlan) question {
	if len(plan.Guests) == 0 || len(plan.Backups) == 0 {
		return question{}
	}
	guest := plan.Guests[0].Guest
	backup := plan.Backups[0]
	text := fmt.Sprintf("Replace guest %s with backup %s of %s UTC?", guest, backup.ID, backup.Created.UTC().Format(time.DateTime))
	return question{text, guest}
}

func (p *program) undoRestore(c *cli.Context, args []string) error {
	ofRestore := []string{"dir", "remote", "name", "to-vg", "thin", "thick", "start", "disk", "network", "allow-damaged", "bandwidth"}
	ofRestore = append(ofRestore, "keep-disks", "ip", "gateway", "dns")
	if len(args) > 1 || slices.ContainsFunc(ofRestore, c.IsSet) {
		return misuse(c, "--undo takes only a GUEST, without a backup or the options of a restore")
	}
	a := api.BackupUndoArgs{Guest: args[0]}
	return p.submitLoss(c, api.KindBackupUndo, a, a.Guest, fmt.Sprintf("Undo the restore of guest %s?", a.Guest))
}
