package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// resolveVolume returns VG/LV. It queries the daemon only if text does not spell out both names.
func resolveVolume(c *cli.Context, text string) (string, error) {
	if name, ok := parse.Volume(text); ok {
		return name, nil
	}
	if guest, target, ok := splitDiskName(text); ok {
		return volumeOfDisk(c, guest, target)
	}
	word := strings.TrimPrefix(strings.TrimSpace(text), "/dev/disk/by-id/dm-uuid-")
	if filepath.IsAbs(word) && c.String("host") == "" { // device numbers differ between hosts
		word = cmp.Or(deviceUUID(word), word)
	}
	if id, ok := model.ParseDMUUID(word); ok {
		return volumeByID(c, id)
	}
	if word == "" || strings.Contains(word, "/") {
		return "", invalidVolume(text, nil)
	}
	return volumeByWord(c, word)
}

// splitDiskName splits GUEST:TARGET. No name of a volume has a colon, and no name of a guest has a slash.
func splitDiskName(text string) (guest, target string, ok bool) {
	i := strings.LastIndexByte(text, ':')
	if i < 0 || strings.Contains(text, "/") {
		return "", "", false
	}
	return text[:i], strings.TrimSpace(text[i+1:]), true
}

// volumeOfDisk returns the volume that a disk has now.
func volumeOfDisk(c *cli.Context, guest, target string) (string, error) {
	if guest == "" || target == "" {
		return "", usageError("invalid disk %q; specify GUEST:TARGET, such as vm1:vda", guest+":"+target)
	}
	guest, err := resolveGuest(c, guest)
	if err != nil {
		return "", err
	}
	drive, err := askCluster(c, func(d *client.Client, ctx context.Context) (api.GuestDrive, error) {
		return d.GuestDisk(ctx, guest, target)
	})
	if err != nil {
		return "", err
	}
	if drive.Source == "" || filepath.IsAbs(drive.Source) {
		where := cmp.Or(after("on ", drive.Source), "is empty or remote")
		return "", usageError("disk %s of guest %s is not on a volume, but %s", target, guest, where)
	}
	return drive.Source, nil
}

func invalidVolume(text string, similar []string) error {
	return usageError("invalid volume %q; specify GUEST:TARGET, VG/LV or a device path, such as %s",
		text, cmp.Or(strings.Join(similar, " or "), "vm1:vda"))
}

// deviceUUID returns the device-mapper UUID of a block device such as /dev/dm-3, or "".
func deviceUUID(path string) string {
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil || stat.Mode&unix.S_IFMT != unix.S_IFBLK {
		return ""
	}
	uuid, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/dm/uuid", unix.Major(stat.Rdev), unix.Minor(stat.Rdev)))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(uuid))
}

// volumeByID compares the UUID of the volume group too, because a cloned group keeps the UUIDs of its volumes.
func volumeByID(c *cli.Context, id model.VolumeID) (string, error) {
	return askCluster(c, func(d *client.Client, ctx context.Context) (string, error) {
		status, err := d.Status(ctx)
		if err != nil {
			return "", err
		}
		var volumes []api.Volume
		if i := slices.IndexFunc(status.VGs, func(vg api.VG) bool { return vg.UUID == id.VG }); i >= 0 {
			if volumes, err = d.SelectVolumes(ctx, api.VolumeFilter{VG: status.VGs[i].Name, Brief: true}); err != nil {
				return "", err
			}
		}
		if i := slices.IndexFunc(volumes, func(v api.Volume) bool { return v.UUID == id.LV }); i >= 0 {
			return volumes[i].Name, nil
		}
		return "", notFound("no managed volume has the UUID %s; see `virtlvm volume list`", id.DMUUID())
	})
}

// volumeByWord finds a volume by its LV UUID or device-mapper name. An LV name alone is only used for a
// suggestion: it could be meant as a guest, or as a volume of a group that is not managed.
func volumeByWord(c *cli.Context, word string) (string, error) {
	volumes, err := askCluster(c, func(d *client.Client, ctx context.Context) ([]api.Volume, error) {
		return d.SelectVolumes(ctx, api.VolumeFilter{Brief: true})
	})
	if err != nil && strings.Contains(word, "-") { // other words are invalid in any case
		return "", fmt.Errorf("cannot look up volume %q: %w", word, err)
	}
	mapped, _ := parse.MapperName(word)
	var matches, similar []string
	for _, v := range volumes {
		if v.UUID == word || v.Name == mapped {
			matches = append(matches, v.Name)
		} else if strings.HasSuffix(v.Name, "/"+word) {
			similar = append(similar, v.Name)
		}
	}
	if len(matches) != 1 || len(similar) > 0 {
		return "", invalidVolume(word, append(matches, similar...))
	}
	return matches[0], nil
}

// resolveDisk returns a target name such as vdb, or VG/LV.
func resolveDisk(c *cli.Context, text string) (string, error) {
	if target := strings.TrimPrefix(strings.TrimSpace(text), "/dev/"); !strings.ContainsAny(target, "/-:") {
		return target, nil
	}
	return resolveVolume(c, text)
}
