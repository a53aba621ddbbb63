package lun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/tolerate"
)

// scanTimeout bounds a scan for new devices or sizes.
const scanTimeout = 2 * time.Minute

// Find returns the device with a path or a WWID. If there is none, it scans the SCSI hosts and PowerFlex, and gives udev and
// multipathd some time.
func (h Host) Find(ctx context.Context, device string) (Device, error) {
	if device == "" {
		return Device{}, api.NewError(api.KindBadRequest, "no device was given; specify the LUN's path or WWID")
	}
	const attempts = 6
	for attempt := 1; ; attempt++ {
		all, err := h.list(ctx)
		if err != nil {
			return Device{}, err
		}
		d, last := h.describe(all, device), attempt == attempts || ctx.Err() != nil
		if d.Path != "" && (last || filepath.IsAbs(device) || h.checkPaths(all, all[h.index(all, d.Path)]) == nil) {
			return d, nil
		}
		scanners, _ := filepath.Glob(filepath.Join(h.Root, "/sys/class/scsi_host/*/scan")) // the pattern is valid
		canScan := len(scanners) > 0 || h.powerFlexTools() != ""
		if last || !canScan {
			return d, notFound(device)
		}
		if attempt == 1 {
			tolerate.Log(ctx, "scan the SCSI adapters", trigger(ctx, "- - -", scanners...)) // an adapter that cannot scan does not have the LUN
			tolerate.Log(ctx, "scan for PowerFlex volumes", h.rescanPowerFlex(ctx))
		}
		time.Sleep(time.Second)
		tolerate.Log(ctx, "wait for udev", h.Run(ctx, "udevadm", "settle", "--timeout=30")) // only the result counts
	}
}

func notFound(device string) error {
	advice := ", even after a SCSI scan; check the name, and the LUN's mapping on the array"
	switch {
	case isPowerFlex(filepath.Base(device)):
		advice = "; check the name, and map the PowerFlex volume to every host, with multiple mappings allowed"
	case strings.HasPrefix(device, rbdPrefix), strings.HasPrefix(device, "/dev/rbd"):
		advice = "; check the name, and map the RBD image on every host"
	}
	return api.Errorf(api.KindBadRequest, "there is no block device %s%s", device, advice)
}

// trigger writes to those of some sysfs attributes that exist.
func trigger(ctx context.Context, value string, paths ...string) error {
	_, err := directio.Await(ctx, scanTimeout, func(context.Context) (_ struct{}, failed error) {
		for _, path := range paths {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteString(value)
				err = errors.Join(err, f.Close())
			}
			if !errors.Is(err, fs.ErrNotExist) {
				failed = cmp.Or(failed, err)
			}
		}
		return struct{}{}, failed
	})
	return err
}

// Resize makes the kernel read the size of a LUN again. It enlarges a multipath map only if all paths agree. The kernel
// follows the size of an RBD image by itself.
func (h Host) Resize(ctx context.Context, d Device) error {
	if isPowerFlex(d.WWID) {
		if err := h.rescanPowerFlex(ctx); err != nil {
			return fmt.Errorf("cannot rescan %s: %w", d.Path, err)
		}
	}
	for _, p := range d.Paths {
		if err := trigger(ctx, "1", h.sysfs(p.Device, "device/rescan")); err != nil {
			return fmt.Errorf("cannot rescan the path %s of %s: %w", p.Device, d.Path, err)
		}
	}
	d, err := h.Find(ctx, d.Path)
	if err != nil || len(d.Paths) == 0 {
		return err
	}
	first := d.Paths[0]
	if i := slices.IndexFunc(d.Paths, func(p api.LUNPath) bool { return p.Size != first.Size }); i >= 0 {
		return fmt.Errorf("the paths of %s differ in size: %s has %s, and %s has %s; repair the path that is out of date",
			d.Path, first.Device, api.FormatSize(first.Size), d.Paths[i].Device, api.FormatSize(d.Paths[i].Size))
	}
	if first.Size <= d.Size {
		return nil
	}
	return h.Run(ctx, "multipathd", "resize", "map", filepath.Base(d.Path))
}
