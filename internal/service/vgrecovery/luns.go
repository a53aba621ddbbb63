package vgrecovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/san/vgmeta"
)

const (
	labelArea = 4 * vgmeta.Sector // LVM's label is in one of these sectors
	zeroChunk = 4 << 20
	maxZeros  = 1 << 30 // bytes that are counted
)

// readIntactLUNs adds the metadata on the physical volumes that LVM still finds in the VG.
func (v *survey) readIntactLUNs(ctx context.Context, labels []vgmeta.Label) error {
	for _, l := range labels {
		if l.VGUUID != v.result.UUID || l.Areas == 0 {
			continue
		}
		if l.VG != v.request.VG {
			return fmt.Errorf("volume group %s is now named %s; repeat the command with that name", v.request.VG, l.VG)
		}
		m, err := v.metadata().Committed(ctx, l.Device)
		if err != nil {
			return err
		}
		v.copies = append(v.copies, version{m, v.Host, l.Device, intactLUN})
	}
	return nil
}

// examine chooses a copy, and finds out which of its physical volumes are damaged.
func (v *survey) examine(ctx context.Context, labels []vgmeta.Label) error {
	if err := v.choose(labels); err != nil {
		return err
	}
	for uuid := range v.request.Devices {
		if !slices.ContainsFunc(v.chosen.PVs, func(pv vgmeta.PV) bool { return pv.UUID == uuid }) {
			return fmt.Errorf("volume group %s has no physical volume %q; correct --device", v.request.VG, uuid)
		}
	}

	v.devices = map[string]string{}
	v.result.LUNs = nil
	for _, pv := range v.chosen.PVs {
		if i := slices.IndexFunc(labels, v.isMember(pv)); i >= 0 {
			v.devices[pv.UUID] = labels[i].Device
			continue
		}
		device, err := v.findDevice(ctx, pv, labels)
		if err != nil {
			return err
		}
		if slices.Contains(slices.Collect(maps.Values(v.devices)), device) {
			return fmt.Errorf("%s cannot be two physical volumes; correct --device", device)
		}
		damage, err := v.measureDamage(ctx, pv, device, labels)
		if err != nil {
			return err
		}
		v.devices[pv.UUID] = device
		v.result.LUNs = append(v.result.LUNs, damage)
	}
	return nil
}

// searchDamagedLUNs looks for a newer copy in what is left of the metadata areas.
func (v *survey) searchDamagedLUNs(ctx context.Context, labels []vgmeta.Label) error {
	if v.chosen.origin == intactLUN {
		return nil
	}
	found := false
	for _, pv := range v.chosen.PVs {
		if slices.ContainsFunc(labels, v.isMember(pv)) {
			continue
		}
		m, err := v.metadata().Remnant(ctx, v.devices[pv.UUID], pv.Start, v.result.UUID)
		if errors.Is(err, vgmeta.ErrNoRemnant) {
			continue
		}
		if err != nil {
			return err
		}
		v.copies = append(v.copies, version{m, v.Host, v.devices[pv.UUID], damagedLUN})
		found = found || m.Seqno > v.chosen.Seqno
	}
	if !found {
		return nil
	}
	return v.examine(ctx, labels)
}

// findDevice returns the device that was a physical volume. Device names change, so the name in the copy is only a hint.
func (v *survey) findDevice(ctx context.Context, pv vgmeta.PV, labels []vgmeta.Label) (string, error) {
	for _, host := range v.hosts[1:] {
		if slices.Contains(host.PVs, pv.UUID) {
			return "", fmt.Errorf("physical volume %s is intact on %s; restore the paths of %s to that LUN, and check LVM's filter "+
				"and devices file", pv.UUID, host.name, v.Host)
		}
	}
	candidates, err := v.luns().Candidates(ctx)
	if err != nil {
		return "", err
	}
	candidates = slices.DeleteFunc(candidates, func(c lun.Candidate) bool { return c.Size < pv.End })
	recognized := v.recognize(ctx, pv, candidates, labels)

	named, isNamed := v.request.Devices[pv.UUID]
	if !isNamed && len(recognized) == 1 {
		return recognized[0], nil
	}
	if !isNamed {
		return "", fmt.Errorf("cannot tell which device was physical volume %s of %s; if its LUN is only absent, restore the paths; "+
			"if it was overwritten, check its WWID, and add --device %[1]s=%[3]s (the device on %[4]s)",
			pv.UUID, api.FormatSize(pv.End), shellWord(cmp.Or(pv.Hint, "DEVICE")), v.chosen.host)
	}

	i := slices.IndexFunc(candidates, func(c lun.Candidate) bool { return v.luns().Resolve(c.Path) == v.luns().Resolve(named) })
	if i < 0 {
		return "", fmt.Errorf("%q is not a LUN of at least %s; specify its multipath device if it has one", named, api.FormatSize(pv.End))
	}
	if len(recognized) > 0 && !slices.Contains(recognized, candidates[i].Path) {
		return "", fmt.Errorf("physical volume %s was on %s, not on %s; correct --device", pv.UUID, strings.Join(recognized, " or "), named)
	}
	return candidates[i].Path, nil
}

// recognize returns the devices that are known to have been a physical volume. A clone of the LUN looks the same, unless
// this host still maps a volume.
func (v *survey) recognize(ctx context.Context, pv vgmeta.PV, candidates []lun.Candidate, labels []vgmeta.Label) (paths []string) {
	if number := v.mappedDevice(pv); number != "" {
		if i := slices.IndexFunc(candidates, func(c lun.Candidate) bool { return c.Number == number }); i >= 0 {
			return []string{candidates[i].Path}
		}
	}
	for _, c := range candidates {
		label := v.labelOn(c.Path, labels)
		if label.PV == pv.UUID || (label.VGUUID != v.result.UUID && v.hasLeases(ctx, pv, c.Path)) {
			paths = append(paths, c.Path)
		}
	}
	return paths
}

// labelOn returns the zero Label if a device has none.
func (v *survey) labelOn(device string, labels []vgmeta.Label) vgmeta.Label {
	for _, l := range labels {
		if v.luns().Resolve(l.Device) == v.luns().Resolve(device) {
			return l
		}
	}
	return vgmeta.Label{}
}

// mappedDevice returns the number of the device to which this host maps extents of a physical volume, or "".
func (v *survey) mappedDevice(pv vgmeta.PV) string {
	for _, active := range v.activeOn(v.hosts[0]) {
		lv, _ := v.volumeOf(active)
		for _, run := range active.Runs {
			if on, start, _ := lv.Locate(run.VolumeOffset); on == pv.UUID && start == run.Start {
				return run.Device
			}
		}
	}
	return ""
}

// hasLeases reports whether a device has the lease of a volume, which contains its UUID, where the physical volume had it.
// It reads the last one, which is the furthest from the damage.
func (v *survey) hasLeases(ctx context.Context, pv vgmeta.PV, device string) bool {
	leases := v.leaseVolume()
	var last vgmeta.LV
	var lastAt int64
	for _, lv := range v.chosen.LVs {
		if on, at, _ := leases.Locate(lv.Lease); lv.Lease > 0 && on == pv.UUID && at > lastAt {
			last, lastAt = lv, at
		}
	}
	if lastAt == 0 {
		return false
	}
	record, err := v.luns().Read(ctx, device, lastAt, lease.RecordSize)
	tolerate.Log(ctx, "look for leases", err) // an unreadable device cannot be repaired either
	return err == nil && lease.IsLeaseOf(record, v.chosen.Name, last.UUID)
}

func (v *survey) leaseVolume() vgmeta.LV {
	lv, _ := v.chosen.Find(func(lv vgmeta.LV) bool { return lv.Name == lun.LeaseVolume })
	return lv
}

// measureDamage refuses a device that holds anything else now.
func (v *survey) measureDamage(ctx context.Context, pv vgmeta.PV, device string, labels []vgmeta.Label) (api.DamagedLUN, error) {
	damage := api.DamagedLUN{PV: pv.UUID, Device: device, Overwritten: v.request.Overwritten}
	zeros, err := v.countZeros(ctx, device, min(pv.End, maxZeros))
	if err != nil {
		return damage, err
	}
	signatures, err := v.luns().Signatures(ctx, device)
	if err != nil {
		return damage, err
	}
	label := v.labelOn(device, labels)
	if label.VGUUID != "" {
		return damage, fmt.Errorf("%s now belongs to volume group %s (%s), which a repair would destroy; see %s",
			device, label.VG, label.VGUUID, howTo)
	}
	if label.PV == pv.UUID {
		signatures = slices.DeleteFunc(signatures, func(s string) bool { return s == "LVM2_member" })
	}
	if len(signatures) > 0 {
		return damage, fmt.Errorf("%s now holds something else (%s), which a repair would destroy; find out who uses it; see %s",
			device, strings.Join(signatures, ", "), howTo)
	}

	switch {
	case damage.Overwritten > 0:
	case zeros < labelArea:
		return damage, fmt.Errorf("%s begins with data instead of zeros; if nobody needs that, say how much was overwritten "+
			"with --overwritten SIZE", device)
	case zeros >= min(pv.End, maxZeros):
		return damage, fmt.Errorf("%s begins with at least %s of zeros; if it is the right LUN, say how much was overwritten "+
			"with --overwritten SIZE", device, api.FormatSize(zeros))
	default:
		damage.Overwritten = zeros
	}
	for _, name := range v.chosen.VolumesBefore(pv.UUID, damage.Overwritten) {
		if name != lun.LeaseVolume {
			damage.Volumes = append(damage.Volumes, name)
		}
	}
	return damage, nil
}

// countZeros returns the number of zero bytes at the start of a device, in whole sectors.
func (v *survey) countZeros(ctx context.Context, device string, limit int64) (int64, error) {
	for offset := int64(0); offset < limit; offset += zeroChunk {
		chunk, err := v.luns().Read(ctx, device, offset, int(min(zeroChunk, limit-offset)))
		if err != nil {
			return 0, err
		}
		if i := slices.IndexFunc(chunk, func(b byte) bool { return b != 0 }); i >= 0 {
			return offset + int64(i-i%vgmeta.Sector), nil
		}
	}
	return limit, nil
}

// checkLeases reads the lockspace and, after damage to a LUN, the lease of each volume. Those of a VG that works can
// change while they are read.
func (v *survey) checkLeases(ctx context.Context) (string, error) {
	leases := v.leaseVolume()
	read := func(offset int64) ([]byte, error) {
		pv, at, found := leases.Locate(offset)
		if !found {
			return nil, fmt.Errorf("the copy has no lease volume with offset %d; specify another copy with --file", offset)
		}
		return v.luns().Read(ctx, v.devices[pv], at, lease.RecordSize)
	}

	record, err := read(0)
	if err != nil {
		return "", err
	}
	if !lease.IsLockspace(record, v.chosen.Name) {
		return api.LeasesLost, nil
	}
	if len(v.result.LUNs) == 0 {
		return api.LeasesIntact, nil
	}
	for _, damage := range v.result.LUNs {
		if slices.Contains(v.chosen.VolumesBefore(damage.PV, damage.Overwritten), lun.LeaseVolume) {
			return api.LeasesLost, nil
		}
	}
	for _, lv := range v.chosen.LVs {
		if lv.Lease == 0 {
			continue
		}
		record, err := read(lv.Lease)
		if err != nil {
			return "", err
		}
		if !lease.IsLeaseOf(record, v.chosen.Name, lv.UUID) {
			return api.LeasesLost, nil
		}
	}
	return api.LeasesIntact, nil
}
