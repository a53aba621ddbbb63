package lvm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// VG is a volume group as its metadata describes it.
type VG struct {
	Name string
	UUID string
	// LockType is "sanlock", "dlm", or "none" for a VG without lvmlockd. Other values are passed through.
	LockType       string
	Autoactivation bool  // hosts activate its volumes at boot
	ExtentSize     int64 // bytes
	Size, Free     int64 // bytes
	Attr           string
	Tags           []string
	Volumes        int // visible volumes
	// PVs counts its physical volumes, and MissingPVs those that are absent on this host or flagged; see Member.
	PVs, MissingPVs int
	// Contended is set if it was read without a lock, because another host has kept that.
	Contended bool
	// MetadataArea is the size of the smallest metadata area in use, and MetadataFree how far the metadata can grow, in bytes.
	MetadataArea, MetadataFree int64
}

// Fields of the two reports, see vgs(8) and lvs(8).
const (
	vgFields = "vg_name,vg_uuid,vg_lock_type,vg_autoactivation,vg_extent_size,vg_size,vg_free,vg_attr,vg_tags,lv_count," +
		"vg_mda_size,vg_mda_free,pv_count,vg_missing_pv_count"
	lvFields = "vg_name,vg_uuid,vg_lock_type,lv_name,lv_uuid,lv_lockargs,segtype,lv_tags,origin,pool_lv,lv_size,lv_allocation_locked,vg_extent_size,vg_size,vg_free,seg_start,seg_size,stripe_size,devices"
)

// VGs lists the given volume groups, or all visible ones, with one vgs call. LVM acquires its global lock only if no
// names are given.
func (l *LVM) VGs(ctx context.Context, names ...string) ([]VG, error) {
	return l.groups(ctx, reportCmd("vgs", vgFields, names...), names)
}

// VGsWithoutLock is VGs for a display of all of them. It neither takes nor awaits a lock.
func (l *LVM) VGsWithoutLock(ctx context.Context) ([]VG, error) {
	return l.groups(ctx, withoutLock(reportCmd("vgs", vgFields)), nil)
}

func withoutLock(report run.Cmd) run.Cmd {
	report.Args = append(report.Args, "--nolocking")
	return report
}

func (l *LVM) groups(ctx context.Context, cmd run.Cmd, names []string) ([]VG, error) {
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	missing, err := absent(Classify(cmd, res, err))
	if err != nil || len(names) > 0 && len(missing) == len(distinct(names)) {
		return nil, err
	}
	rep, err := parseReport("vgs", res.Stdout)
	if err != nil {
		return nil, err
	}
	var vgs []VG
	contended := readUnlocked(string(res.Stderr)).Contended
	for _, part := range rep.Report {
		for _, r := range part.VG {
			vg, err := parseVG(r)
			if err != nil {
				return nil, badRow("vgs", err)
			}
			vg.Contended = slices.Contains(contended, vg.Name)
			vgs = append(vgs, vg)
		}
	}
	return vgs, nil
}

// Inventory reads the given VGs with one lvs call, and reads nothing if there are none. VGs that do not exist are
// returned in missing rather than as an error.
func (l *LVM) Inventory(ctx context.Context, vgs ...string) (vols []model.Volume, missing []string, unlocked Unlocked, err error) {
	if len(vgs) == 0 {
		return nil, nil, unlocked, nil
	}
	return l.inventory(ctx, reportCmd("lvs", lvFields+",vg_seqno", vgs...), vgs)
}

// InventoryWithoutLock is Inventory of one VG for a display. It neither takes nor awaits a lock, and so omits the sequence number,
// on which a removal can depend.
func (l *LVM) InventoryWithoutLock(ctx context.Context, vg string) (vols []model.Volume, exists bool, err error) {
	vols, missing, _, err := l.inventory(ctx, withoutLock(reportCmd("lvs", lvFields, vg)), []string{vg})
	return vols, len(missing) == 0, err
}

func (l *LVM) inventory(
	ctx context.Context, cmd run.Cmd, vgs []string,
) (vols []model.Volume, missing []string, unlocked Unlocked, err error) {
	res, runErr := l.runner.Run(ctx, cmd)
	res = withLog(res)
	missing, err = absent(Classify(cmd, res, runErr))
	if err != nil {
		return nil, nil, unlocked, err
	}
	if len(missing) < len(distinct(vgs)) {
		if vols, err = parseVolumes(res); err != nil {
			return nil, nil, unlocked, err
		}
	}
	return vols, missing, readUnlocked(string(res.Stderr)), nil
}

func parseVolumes(res run.Result) ([]model.Volume, error) {
	rep, err := parseReport("lvs", res.Stdout)
	if err != nil {
		return nil, err
	}
	var vols []model.Volume
	index := map[model.VolumeID]int{}
	for _, part := range rep.Report {
		for _, r := range part.LV {
			if hidden(r.text("lv_name")) {
				continue
			}
			vol, err := parseVolume(r)
			if err != nil {
				return nil, badRow("lvs", err)
			}
			vol.VGExtentSize, _ = r.bytes("vg_extent_size")                  //nolint:errcheck // a start must not depend on it
			vol.VGSize, _ = r.bytes("vg_size")                               //nolint:errcheck // a start must not depend on it
			vol.VGFree, _ = r.bytes("vg_free")                               //nolint:errcheck // a start must not depend on it
			vol.VGSequence, _ = strconv.ParseInt(r.text("vg_seqno"), 10, 64) //nolint:errcheck // a start must not depend on it
			if _, seen := index[vol.ID]; !seen {                             // LVM prints a row for each segment
				index[vol.ID], vols = len(vols), append(vols, vol)
			}
			if s, err := parseSegment(r); err == nil { // otherwise the volume can be read only while it is active
				v := &vols[index[vol.ID]]
				v.Segments = append(v.Segments, s)
			}
		}
	}
	lockedByPool(vols)
	return vols, nil
}

// lockedByPool assigns the pool's lock to volumes that have none of their own.
func lockedByPool(vols []model.Volume) {
	uuids := map[string]string{}
	for _, v := range vols {
		uuids[v.Name()] = v.ID.LV
	}
	for i, v := range vols {
		if pool := uuids[v.VG+"/"+v.Pool]; v.Pool != "" && v.LeaseOffset < 0 && pool != "" {
			vols[i].LockLV = pool
		}
	}
}

// absent returns the names of the missing VGs if an error reports nothing else.
func absent(err error) ([]string, error) {
	var e *Error
	if !errors.As(err, &e) {
		return nil, err
	}
	var missing []string
	for _, f := range e.Failures {
		if f.Kind != NoSuchVG {
			return nil, err
		}
		missing = append(missing, f.VG)
	}
	return missing, nil
}

func distinct(names []string) []string {
	sorted := slices.Sorted(slices.Values(names))
	return slices.Compact(sorted)
}

func badRow(program string, err error) error {
	return api.WrapError(api.KindInternal, fmt.Sprintf("cannot parse the output of %s: %v", program, err), err)
}

func parseVG(r row) (VG, error) {
	vg := VG{
		LockType: lockType(r),
		// "enabled" or empty; a number with report/binary_values_as_numeric in lvm.conf.
		Autoactivation: r.text("vg_autoactivation") == "enabled" || r.text("vg_autoactivation") == "1",
		Attr:           r.text("vg_attr"),
		Tags:           r.list("vg_tags"),
	}
	var errs [4]error
	vg.Name, errs[0] = r.need("vg_name")
	vg.UUID, errs[1] = r.need("vg_uuid")
	vg.ExtentSize, errs[2] = r.bytes("vg_extent_size")
	vg.Free, errs[3] = r.bytes("vg_free")
	vg.Volumes, _ = strconv.Atoi(r.text("lv_count"))               //nolint:errcheck // a start must not depend on it
	vg.Size, _ = r.bytes("vg_size")                                //nolint:errcheck // a start must not depend on it
	vg.MetadataArea, _ = r.bytes("vg_mda_size")                    //nolint:errcheck // a start must not depend on it
	vg.MetadataFree, _ = r.bytes("vg_mda_free")                    //nolint:errcheck // a start must not depend on it
	vg.PVs, _ = strconv.Atoi(r.text("pv_count"))                   //nolint:errcheck // a start must not depend on it
	vg.MissingPVs, _ = strconv.Atoi(r.text("vg_missing_pv_count")) //nolint:errcheck // a start must not depend on it
	return vg, errors.Join(errs[:]...)
}

func parseVolume(r row) (model.Volume, error) {
	v := model.Volume{
		LockType:    lockType(r),
		LeaseOffset: LeaseOffset(r.text("lv_lockargs")),
		Tags:        r.list("lv_tags"),
		Origin:      bare(r.text("origin")),
		Pool:        bare(r.text("pool_lv")),
		// "allocation locked"; or 1 and 0 with report/binary_values_as_numeric
		Moving: !slices.Contains([]string{"", "0"}, r.text("lv_allocation_locked")),
	}
	var errs [6]error
	v.VG, errs[0] = r.need("vg_name")
	v.ID.VG, errs[1] = r.need("vg_uuid")
	v.LV, errs[2] = r.need("lv_name")
	v.ID.LV, errs[3] = r.need("lv_uuid")
	v.SegType, errs[4] = r.need("segtype")
	v.Size, errs[5] = r.bytes("lv_size")
	v.LockLV = v.ID.LV
	return v, errors.Join(errs[:]...)
}

func lockType(r row) string {
	if t := r.text("vg_lock_type"); t != "" {
		return t
	}
	return "none"
}

// LeaseOffset parses lv_lockargs, "1.0.0:OFFSET", and returns the byte offset of the lease in the VG's lvmlock volume.
// A dlm lock yields 0. Any other format, including a newer one, yields -1 for unknown.
func LeaseOffset(args string) int64 {
	if args == model.LockDLM {
		return 0
	}
	version, offset, _ := strings.Cut(args, ":")
	if !strings.HasPrefix(version, "1.") {
		return -1
	}
	n, err := strconv.ParseInt(offset, 10, 64)
	if err != nil || n <= 0 {
		return -1
	}
	return n
}
