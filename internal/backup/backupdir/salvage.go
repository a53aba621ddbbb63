package backupdir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/gueststate"
)

// With Repo.Salvage, a backup is put together from what is left of it. An outage remains an error, and so does a newer format.

// pageSize is the unit in which a file system fails reads.
const pageSize = 4 << 10

func (r Repo) strict() Repo {
	r.Salvage = false
	return r
}

func isUnknown(ctx context.Context, err error) bool {
	return ctx.Err() != nil || api.KindOf(err) == api.KindUnknown
}

func warnDamage(ctx context.Context, format string, args ...any) {
	api.Warn(ctx, api.WarnOther, "", format, args...)
}

// neighbours returns the readable manifests of the other backups: the earlier ones first, and of each kind the nearest first.
func (r Repo) neighbours(ctx context.Context, id string) (all []Manifest, _ error) {
	ids, err := r.IDs(ctx)
	if err != nil {
		return nil, err
	}
	earlier, _ := slices.BinarySearch(ids, id)
	slices.Reverse(ids[:earlier])
	for _, other := range ids {
		m, err := r.Load(ctx, other)
		if isUnknown(ctx, err) {
			return nil, err
		}
		if err == nil && other != id {
			all = append(all, m)
		}
	}
	return all, nil
}

// salvageManifest counts a disk of which no image is left as excluded.
func (r Repo) salvageManifest(ctx context.Context, id string) (Manifest, error) {
	names, err := r.files(ctx)
	if err != nil {
		return Manifest{}, err
	}
	m, err := r.Load(ctx, id)
	if err != nil && !notFound(err) && !isUnknown(ctx, err) {
		m, err = r.deriveManifest(ctx, id, names, err)
	}
	m.Disks = slices.DeleteFunc(m.Disks, func(d Disk) bool {
		isLost := !slices.Contains(names, ImageName(id, d.Target)) && previousImage(names, id, d.Target) == ""
		if isLost {
			warnDamage(ctx, "disk %s is not restored, because no image of it is left", d.Target)
			m.Excluded = append(m.Excluded, d.Target)
		}
		return isLost
	})
	if err == nil && len(m.Disks) == 0 && len(m.Excluded) > 0 {
		return m, refuse("none of its images is left")
	}
	return m, err
}

// deriveManifest describes the images of a backup by their headers, and all else by the nearest backup or the damaged text.
func (r Repo) deriveManifest(ctx context.Context, id string, names []string, damage error) (Manifest, error) {
	models, err := r.neighbours(ctx, id)
	if err != nil {
		return Manifest{}, err
	}
	var own Manifest
	data, err := r.read(ctx, ManifestName(id), MaxManifest)
	if err == nil && limit.JSON(data) == nil && json.Unmarshal(data, &own) == nil {
		models = append(models, own)
	}
	if len(models) == 0 || own.Matches(data) { // an intact one is that of a later release, or of another backup
		return Manifest{}, damage
	}

	m := models[0]
	warnDamage(ctx, "%v; the settings are those of backup %s, as far as they are readable", damage, m.ID)
	m.ID = id
	m.Created = TimeOf(id)
	m.Disks = nil
	for _, name := range names {
		target := strings.Split(name, ".")[1]
		if name != ImageName(id, target) {
			continue
		}
		image, err := r.inspect(ctx, name)
		if err != nil {
			return Manifest{}, err
		}
		d, _ := models[0].Disk(target)
		d.Target = target
		d.Parent = ""
		d.Format = cmp.Or(d.Format, storage.Qcow2)
		d.VirtualSize = image.Header.Size
		m.Disks = append(m.Disks, d)
		m.Excluded = slices.DeleteFunc(m.Excluded, func(excluded string) bool { return excluded == target })
	}
	return m, m.validate()
}

// salvageGuest takes each damaged file from the nearest backup that has it intact.
func (r Repo) salvageGuest(ctx context.Context, m Manifest) (definition []byte, state gueststate.Bundle, err error) {
	definition, state, damage := r.Guest(ctx, m)
	if damage == nil || isUnknown(ctx, damage) {
		return definition, state, damage
	}
	others, err := r.neighbours(ctx, m.ID)
	if err != nil {
		return nil, nil, err
	}
	sources := append([]Manifest{m}, slices.DeleteFunc(others, func(other Manifest) bool { return other.UUID != m.UUID })...)

	state = gueststate.Bundle{}
	for location := range m.State {
		archive, from, err := r.firstIntact(ctx, sources, func(id string) string { return stateName(id, location) })
		if isUnknown(ctx, err) {
			return nil, nil, err
		}
		if err != nil {
			warnDamage(ctx, "the %s state is not restored: %v", location, err)
			continue
		}
		state[location] = gueststate.Item{Archive: archive, Digest: from.State[location].Digest}
	}

	definition, _, err = r.firstIntact(ctx, sources, DefinitionName)
	if errors.Is(err, ErrDamaged) {
		warnDamage(ctx, "%v; check the definition before you start the guest", err)
		definition, err = r.read(ctx, DefinitionName(m.ID), MaxAttachment)
	}
	return definition, state, err
}

// firstIntact reads an attachment. If no backup has it intact, the error is that of the first.
func (r Repo) firstIntact(ctx context.Context, sources []Manifest, name func(id string) string) (_ []byte, _ Manifest, damage error) {
	for _, m := range sources {
		data, err := r.read(ctx, name(m.ID), MaxAttachment)
		if isUnknown(ctx, err) {
			return nil, m, err
		}
		if err != nil || checksumOf(data) != m.Attachments()[name(m.ID)] {
			damage = cmp.Or(damage, err, mismatch(r.path(name(m.ID))))
			continue
		}
		if damage != nil {
			warnDamage(ctx, "%v; that of backup %s takes its place", damage, m.ID)
		}
		return data, m, nil
	}
	return nil, Manifest{}, damage
}

// previousImage returns the last backup before id that has an image of a disk, or "".
func previousImage(names []string, id, target string) string {
	for _, name := range slices.Backward(names) {
		if other := idOf(name); other < id && name == ImageName(other, target) {
			return other
		}
	}
	return ""
}

// salvageChain leaves out the images that cannot be opened, and follows the headers where a manifest is unreadable.
func (r Repo) salvageChain(ctx context.Context, id string, top Disk) (images []Link, _ error) {
	names, err := r.files(ctx)
	if err != nil {
		return nil, err
	}
	for id != "" && len(images) < MaxDepth {
		l, err := r.salvageImage(ctx, id, top)
		if isUnknown(ctx, err) {
			return nil, cmp.Or(err, ctx.Err())
		}
		if err == nil {
			images = append(images, l)
			id = l.Parent
			continue
		}

		warnDamage(ctx, "%v, so disk %s lacks the data that backup %s has stored", err, top.Target, id)
		wasBase := l.Parent == "" && l.Size > 0 && len(images) > 0
		if wasBase { // an earlier chain would show data where the disk has none
			break
		}
		id = cmp.Or(l.Parent, previousImage(names, id, top.Target))
	}
	if len(images) == 0 {
		return nil, refuse("no image of disk %s is readable; restore the other disks with --disk", top.Target)
	}
	return images, nil
}

// salvageImage returns what the manifest says of an image even if that is unusable.
func (r Repo) salvageImage(ctx context.Context, id string, top Disk) (Link, error) {
	m, err := r.strict().loadAny(ctx, id)
	if isUnknown(ctx, err) {
		return Link{}, err
	}
	d, isDescribed := m.Disk(top.Target)
	l, err := r.inspect(ctx, ImageName(id, top.Target))
	l.ID = id
	l.Disk = d
	if err != nil {
		return l, err
	}
	isEncrypted := l.Header.Keys.Length > 0
	if isEncrypted != top.Encrypted() || l.Header.Size > top.VirtualSize {
		return l, refuse("%s does not match the size or encryption of the disk", l.File.Path)
	}
	if isDescribed {
		return l, nil
	}

	l.Disk = Disk{Target: top.Target, VirtualSize: l.Header.Size, Encryption: top.Encryption, Checksum: Checksum{Size: l.File.Size}}
	if slices.Contains(l.Header.Options, "compression_type="+Zstd) {
		l.Compression = Compression{Type: Zstd, Data: l.VirtualSize}
	}
	if parent := idOf(l.Header.Backing); parent < id {
		l.Parent = parent
	}
	return l, nil
}

// filterTables lets the earlier images show through the garbage in a table, as they do through an unreadable one.
func (images openImages) filterTables() error {
	chain, err := images.tables()
	if err != nil {
		return err
	}
	for i, image := range images {
		image.mend = chain[i].TableFilter(image.size).Apply
	}
	return nil
}

// reportLost describes the ranges of the disk that depend on the damaged blocks which were read.
func (s Source) reportLost(images openImages) error {
	chain, err := images.tables()
	if err != nil {
		return err
	}
	for i, image := range images {
		isDamaged := func(e qcow2.Extent) bool {
			return e.Length > 0 && (image.lost.has(int(e.Offset/blockSize)) || image.lost.has(blocksIn(e.Offset+e.Length)-1))
		}
		var lost lostRanges
		if err := qcow2.Affected(chain[i], chain[:i], isDamaged, lost.add); err != nil {
			return err
		}
		name := s.Chain.Images[i].name()
		if image.lost.has(0) {
			s.Lost("the block with the header of " + name + " is damaged")
		}
		if len(lost) > 0 {
			s.Lost(fmt.Sprintf("%s is damaged, so disk %s may be wrong in %s", name, s.Chain.Target, lost))
		}
	}
	return nil
}

// lostRanges ascend.
type lostRanges []qcow2.Extent

func (l *lostRanges) add(e qcow2.Extent) {
	if last := len(*l) - 1; last >= 0 && (*l)[last].Offset+(*l)[last].Length == e.Offset {
		(*l)[last].Length += e.Length
		return
	}
	*l = append(*l, e)
}

func (l lostRanges) String() string {
	const mostNamed = 20
	var total int64
	var named []string
	for i, e := range l {
		total += e.Length
		if i < mostNamed {
			named = append(named, fmt.Sprintf("%d-%d", e.Offset, e.Offset+e.Length-1))
		}
	}
	if len(l) > mostNamed {
		last := l[len(l)-1]
		named = append(named, fmt.Sprintf("and %d more ranges up to %d", len(l)-mostNamed, last.Offset+last.Length-1))
	}
	return fmt.Sprintf("%s (bytes %s)", api.FormatSize(total), strings.Join(named, ", "))
}
