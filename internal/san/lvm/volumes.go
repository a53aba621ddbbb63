package lvm

import (
	"bytes"
	"fmt"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// CreateCmd returns the lvcreate for a plain, tagged volume "vg/lv". size is in bytes and a multiple of the extent
// size. The volume is activated exclusively on this host and has autoactivation disabled. Its start is zeroed and old
// signatures are wiped regardless of lvm.conf; -y confirms the wipe.
func CreateCmd(name string, size int64, tags ...string) run.Cmd {
	vg, lv, err := SplitName(name)
	args := []string{"-y", "-aey", "-Zy", "-Wy", "--setautoactivation", "n", "-L", strconv.FormatInt(size, 10) + "b", "-n", lv}
	for _, tag := range tags {
		args = append(args, "--addtag", tag)
	}
	cmd := run.Cmd{Name: "lvcreate", Args: append(args, vg), Err: err}
	if err == nil && size <= 0 {
		cmd.Err = api.Errorf(api.KindBadRequest, "cannot create %s with %d bytes", name, size)
	}
	return cmd
}

// RemoveCmd is the lvremove of volumes, each "vg/lv", active here or not. LVM refuses one that is open here or locked
// elsewhere, and continues with the others.
func RemoveCmd(names ...string) run.Cmd {
	cmd := onVolumes("-y", names)
	cmd.Name = "lvremove"
	return cmd
}

// RemoveUnchangedCmd is RemoveCmd on the condition that the metadata of the VG still has a sequence number. LVM tests
// that under the VG's lock, and otherwise exits with 0 and removes nothing.
func RemoveUnchangedCmd(name string, sequence int64) run.Cmd {
	return run.Cmd{Name: "lvremove", Args: []string{"-y", "-S", fmt.Sprint("vg_seqno=", sequence), name}, Err: CheckName(name)}
}

// ReportsRemoval reports whether lvremove has announced the removal of a volume, which it does after the commit of the
// metadata. A configuration can silence that message.
func ReportsRemoval(res run.Result, lv string) bool {
	return bytes.Contains(res.Stdout, fmt.Appendf(nil, "Logical volume %q successfully removed", lv))
}

// TagAllCmd returns the lvchange that adds and deletes tags of volumes. It needs no volume lock and is idempotent. LVM
// commits each volume separately.
func TagAllCmd(names, add, del []string) run.Cmd {
	cmd := onVolumes("", names)
	cmd.Args = nil
	for _, tag := range add {
		cmd.Args = append(cmd.Args, "--addtag", tag)
	}
	for _, tag := range del {
		cmd.Args = append(cmd.Args, "--deltag", tag)
	}
	if cmd.Err == nil && len(cmd.Args) == 0 {
		cmd.Err = api.NewError(api.KindBadRequest, "no tag specified")
	}
	cmd.Args = append(cmd.Args, names...)
	return cmd
}

// ResizeCmd returns the lvextend or lvreduce that resizes volume "vg/lv". size is in bytes and a multiple of the
// extent size. The volume must be active exclusively on this host or inactive everywhere. lvreduce discards the data
// beyond the new size, but since 2.03.17 refuses to truncate a file system that it detects.
func ResizeCmd(name string, size int64, smaller bool) run.Cmd {
	cmd := run.Cmd{Name: "lvextend", Args: []string{"-L", strconv.FormatInt(size, 10) + "b", name}, Err: CheckName(name)}
	if smaller {
		cmd.Name, cmd.Args = "lvreduce", append([]string{"-y"}, cmd.Args...)
	}
	if cmd.Err == nil && size <= 0 {
		cmd.Err = api.Errorf(api.KindBadRequest, "cannot resize %s to %d bytes", name, size)
	}
	return cmd
}
