// Package lun identifies the LUNs of this host, and relates them to LVM's physical volumes.
package lun

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lease"
)

// timeout allows for the start of a lockspace.
const timeout = 10 * time.Minute

// Host is the storage of this host.
type Host struct {
	Runner run.Runner
	Root   string // prefix of paths; empty on a real host
	// Assumed are drivers that count as known to LVM, because a plan adds them to its configuration.
	Assumed []Driver

	patience time.Duration // replaces timeout
}

// Device is a LUN as this host sees it.
type Device struct {
	Path  string        `json:"path"`
	WWID  string        `json:"wwid"` // as multipath writes it, or the ID of a virtio disk, PowerFlex volume or RBD image
	Size  int64         `json:"size"`
	Paths []api.LUNPath `json:"paths"`
	// Multipath is set for a map of multipathd.
	Multipath bool `json:"multipath,omitempty"`
}

// blockDevice is a row of lsblk. Depending on its version, it lists only one parent of a device.
type blockDevice struct {
	Name       string `json:"name"`
	Kernel     string `json:"kname"`
	Parent     string `json:"pkname"`
	Type       string `json:"type"`
	WWN        string `json:"wwn"`
	FSType     string `json:"fstype"`
	Mountpoint string `json:"mountpoint"`
	ReadOnly   bool   `json:"ro"`
	Size       int64  `json:"size"`
	SectorSize int64  `json:"phy-sec"`
}

// Run runs a program. After an error of kind unknown, it may still be running.
func (h Host) Run(ctx context.Context, argv ...string) error {
	_, err := h.output(ctx, argv...)
	return err
}

func (h Host) output(ctx context.Context, argv ...string) (string, error) {
	return h.outputOf(ctx, run.Cmd{Name: argv[0], Args: argv[1:], Timeout: cmp.Or(h.patience, timeout)})
}

func (h Host) outputOf(ctx context.Context, cmd run.Cmd) (string, error) {
	res, err := h.Runner.Run(ctx, cmd)
	if exit, ok := errors.AsType[*run.ExitError](err); ok {
		message := strings.TrimSuffix(api.OneLine(cmp.Or(exit.Stderr, string(res.Stdout))), ".")
		err = fmt.Errorf("%s exited with status %d: %s", cmd.Name, exit.ExitCode, message)
	} else if _, ok := errors.AsType[*run.TimeoutError](err); ok {
		err = api.WrapError(api.KindUnknown, err.Error(), err)
	}
	return string(res.Stdout), err
}

// Resolve follows the symbolic links in a device path.
func (h Host) Resolve(device string) string {
	path := filepath.Join(h.Root, device)
	resolved, _ := filepath.EvalSymlinks(path) //nolint:errcheck // it need not exist
	return cmp.Or(resolved, path)
}

func (h Host) list(ctx context.Context) ([]blockDevice, error) {
	var listing struct{ BlockDevices []blockDevice }
	out, err := h.output(ctx, "lsblk", "--json", "--list", "--paths", "--bytes", "--output", "NAME,KNAME,PKNAME,TYPE,WWN,FSTYPE,MOUNTPOINT,RO,SIZE,PHY-SEC")
	if err == nil {
		err = json.Unmarshal([]byte(out), &listing)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the block devices: %w", err)
	}
	return listing.BlockDevices, nil
}

// Backend examines the device with a path.
func (h Host) Backend(device string) Backend {
	return h.backendOf(filepath.Base(h.Resolve(device)))
}

func (h Host) backendOf(kernel string) Backend {
	b := BackendOf(h.sysfsRoot(), kernel)
	if len(b.Images) > 0 {
		b.timing = lease.ConfiguredTiming(os.DirFS(filepath.Join("/", h.Root)))
	}
	return b
}

func (h Host) sysfsRoot() fs.FS { return os.DirFS(filepath.Join("/", h.Root, "sys")) }

func (h Host) index(all []blockDevice, device string) int {
	path := h.Resolve(device)
	return slices.IndexFunc(all, func(d blockDevice) bool {
		return filepath.IsAbs(device) && (h.Resolve(d.Kernel) == path || h.Resolve(d.Name) == path)
	})
}

func (h Host) sysfs(device, name string) string {
	return filepath.Join(h.Root, "/sys/class/block", filepath.Base(device), name)
}

// attribute returns "" for one that the device does not have.
func (h Host) attribute(device, name string) string {
	value, _ := os.ReadFile(h.sysfs(device, name)) //nolint:errcheck // not every device has it
	return strings.Join(strings.Fields(string(value)), "_")
}

// scsiDesignator matches the kernel's prefix for the type of a SCSI identifier, for which multipath writes a digit.
var scsiDesignator = regexp.MustCompile(`^(t10|eui|naa)\.`)

// wwid returns "" for a device without one. A serial number counts only if no other device has it.
func (h Host) wwid(all []blockDevice, d blockDevice) string {
	if d.Type == "mpath" {
		return strings.TrimPrefix(h.attribute(d.Kernel, "dm/uuid"), "mpath-")
	}
	scsi := scsiDesignator.ReplaceAllStringFunc(h.attribute(d.Kernel, "device/wwid"), func(prefix string) string {
		return map[string]string{"t10.": "1", "eui.": "2", "naa.": "3"}[prefix]
	})
	serial := h.attribute(d.Kernel, "serial")
	if serial != "" && slices.ContainsFunc(all, func(o blockDevice) bool { return o.Kernel != d.Kernel && h.attribute(o.Kernel, "serial") == serial }) {
		serial = ""
	}
	if id := cmp.Or(scsi, h.attribute(d.Kernel, "wwid"), serial); id != "" || d.Type != "disk" {
		return id
	}
	return cmp.Or(h.rbdWWID(d), h.powerFlexWWID(d))
}

// describe returns the zero Device unless a path or a WWID is that of a listed one. A multipath map hides its paths.
func (h Host) describe(all []blockDevice, device string) Device {
	i := h.index(all, device)
	for _, kind := range []string{"mpath", "disk"} {
		if i < 0 && device != "" {
			i = slices.IndexFunc(all, func(d blockDevice) bool { return d.Type == kind && strings.EqualFold(h.wwid(all, d), device) })
		}
	}
	if i < 0 {
		return Device{}
	}
	found := Device{Path: all[i].Name, WWID: h.wwid(all, all[i]), Size: all[i].Size, Multipath: all[i].Type == "mpath"}
	if found.Paths = NVMePaths(h.sysfsRoot(), all[i].Kernel, found.Size); len(found.Paths) > 0 {
		return found
	}
	for _, d := range all {
		_, unrelated := os.Lstat(h.sysfs(all[i].Kernel, "slaves/"+filepath.Base(d.Kernel)))
		if d.Type == "disk" && (d.Kernel == all[i].Kernel || all[i].Type == "mpath" && unrelated == nil) {
			found.Paths = append(found.Paths, api.LUNPath{Device: d.Kernel, State: h.attribute(d.Kernel, "device/state"), Size: d.Size})
		}
	}
	return found
}
