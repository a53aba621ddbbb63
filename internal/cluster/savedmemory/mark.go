package savedmemory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// States of a mark.
const (
	stateSaved   = "saved"   // the volume is as the save left it
	stateWritten = "written" // a writer has had it since
)

const markVersion = "1"

// tagFirst accompanies the mark of a volume's first save. It sorts after that mark, so release 0.5.0 ignores it.
var tagFirst = model.TagMemory + "first"

// mark is the tag virtlvm.memory=VERSION:STATE:GUEST:STAMP:SINCE:AT, with times in Unix milliseconds.
type mark struct {
	state string // empty if the volume has no mark
	guest string // UUID
	stamp string // empty if the guest had none of its own at the save; only the run's ID if a memory snapshot may share it
	since int64  // no later than the beginning of the save
	at    int64  // when the volume entered the state
	first bool   // no earlier image is known; stored as tagFirst
}

func (m mark) tag() string {
	return fmt.Sprintf("%s%s:%s:%s:%s:%d:%d", model.TagMemory, markVersion, m.state, m.guest, m.stamp, m.since, m.at)
}

func (m mark) tags() []string {
	if m.first {
		return []string{m.tag(), tagFirst}
	}
	return []string{m.tag()}
}

// voided returns the mark for a volume that is about to be written.
func (m mark) voided(now time.Time) mark {
	m.state = stateWritten
	m.at = now.UnixMilli()
	m.first = false
	return m
}

// parseMark takes a tag in an unknown format for the save of an unknown guest: no image matches it, and a writer voids it.
func parseMark(tag string) mark {
	fields := strings.Split(strings.TrimPrefix(tag, model.TagMemory), ":")
	if len(fields) != 6 || fields[0] != markVersion || fields[1] != stateSaved && fields[1] != stateWritten {
		return mark{state: stateSaved}
	}
	since, sinceErr := strconv.ParseInt(fields[4], 10, 64)
	at, atErr := strconv.ParseInt(fields[5], 10, 64)
	if errors.Join(sinceErr, atErr) != nil {
		return mark{state: stateSaved}
	}
	return mark{state: fields[1], guest: fields[2], stamp: fields[3], since: since, at: at}
}

// markOf returns the mark of a volume. Of several, it returns one that a writer has to void.
func markOf(v model.Volume) (m mark) {
	for _, tag := range v.TagsWith(model.TagMemory) {
		if tag == tagFirst {
			continue
		}
		m = parseMark(tag)
		if m.state == stateSaved {
			m.first = v.HasTag(tagFirst)
			break
		}
	}
	return m
}

// setMarks replaces the marks of volumes, with one lvchange for those of a VG that get the same. It skips VGs whose
// metadata must not be changed.
func (g *Guard) setMarks(ctx context.Context, vols []model.Volume, next func(mark) mark) error {
	type change struct {
		vg string
		to mark
	}
	groups := map[change][]model.Volume{}
	for _, v := range vols {
		if g.taggable(v) {
			c := change{v.VG, next(markOf(v))}
			groups[c] = append(groups[c], v)
		}
	}
	inOrder := func(a, b change) int { return cmp.Compare(a.vg+a.to.tag(), b.vg+b.to.tag()) }
	for _, c := range slices.SortedFunc(maps.Keys(groups), inOrder) {
		err := g.replaceMarks(ctx, groups[c], c.to.tags()...)
		if lvm.LacksPV(err) && g.delegateMarks(ctx, groups[c], c.to.tag()) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replaceMarks makes tags the only marks of some volumes of one VG.
func (g *Guard) replaceMarks(ctx context.Context, vols []model.Volume, tags ...string) error {
	var old []string
	for _, v := range vols {
		old = append(old, v.TagsWith(model.TagMemory)...)
	}
	slices.Sort(old)
	old = slices.DeleteFunc(slices.Compact(old), func(other string) bool { return slices.Contains(tags, other) })
	return g.e.Editor.ChangeTagsInVG(ctx, vols, tags, old)
}

func (g *Guard) taggable(v model.Volume) bool { return g.e.Locks.For(v.VG).Capabilities().Lockd }

// current reads the volumes of holds from LVM, or from the context's view.
func (g *Guard) current(ctx context.Context, holds []model.Hold) (vols []model.Volume, _ error) {
	ctx = view.Ensure(ctx)
	for _, h := range holds {
		listing, err := g.e.Catalog.List(ctx, h.VG())
		if err != nil {
			return nil, err
		}
		if listing == nil {
			return nil, inventory.MissingVG(h.VG())
		}
		for _, v := range listing.ByName {
			if v.ID == h.Volume {
				vols = append(vols, v)
			}
		}
	}
	return vols, nil
}

// listed is current from the latest listings. It runs LVM only if they lack a volume.
func (g *Guard) listed(ctx context.Context, holds []model.Hold) (vols []model.Volume, _ error) {
	for _, h := range holds {
		v := g.e.Catalog.LastListing(h.VG()).ByName[h.Target().LV]
		if v.ID != h.Volume {
			return g.current(ctx, holds)
		}
		vols = append(vols, v)
	}
	return vols, nil
}
