package vgread

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/san/lvmtext"
)

// settleAttempts bounds the reads of headers that a commit is passing through, which takes one write for each PV.
const settleAttempts = 4

// text is the metadata of one version.
type text struct {
	vg      string
	version Version
	members []member
	areas   []area
	raw     string
	outline *lvmtext.Section // of the VG, without the content of its volumes
	err     error            // why there is no outline

	isBound  atomic.Bool // checkBound has passed
	isFinal  atomic.Bool // checkFinal has passed
	metadata func() (*Metadata, error)
	// awaitedUntil is when the wait for its writer ends, or nil if none has begun.
	awaitedUntil atomic.Pointer[time.Time]
	// parsed has the volumes of this version once it has been parsed, and until then those of an earlier one.
	parsed atomic.Pointer[parsedVolumes]
}

// current returns the text that the headers of a VG name.
func (r *Reader) current(ctx context.Context, vg string) (current *text, _ error) {
	err := r.withBinding(ctx, func(b *binding) (err error) {
		current, err = r.inspect(ctx, b, vg)
		return err
	})
	return current, err
}

// inspect is current with one binding. It fails with errRebind, with an *anomaly that a new binding has not removed, or for an
// interruption.
func (r *Reader) inspect(ctx context.Context, b *binding, vg string) (*text, error) {
	current, err := r.inspectOnce(ctx, vg, b.vgs[vg])
	for attempt := 1; attempt < settleAttempts && errors.Is(err, errUnsettled); attempt++ {
		if !wait.Sleep(ctx, firstPause<<(attempt-1)) {
			return nil, ctx.Err()
		}
		current, err = r.inspectOnce(ctx, vg, b.vgs[vg])
	}
	found, isAnomaly := errors.AsType[*anomaly](err)
	if isAnomaly && r.rebindsFor(b, vg, string(found.state), faultyBindingLife) {
		return nil, errRebind
	}
	if err != nil {
		return nil, err
	}
	r.forgetAnomaly(vg)
	return current, nil
}

func (r *Reader) inspectOnce(ctx context.Context, vg string, members []member) (*text, error) {
	all, err := r.readHeads(ctx, members)
	if err != nil {
		return nil, err
	}
	version := all.version(vg)
	areas, err := all.agreed()
	if err != nil {
		return nil, &anomaly{version, err}
	}
	current, err := r.load(ctx, &text{vg: vg, version: version, members: members, areas: areas})
	if isInterruption(ctx, err) {
		return nil, err
	}
	if err != nil {
		return nil, &anomaly{version, err}
	}
	if !current.isBound.Load() {
		if err := current.checkBound(r.Root); err != nil {
			return nil, &anomaly{version, err}
		}
		current.isBound.Store(true)
	}
	return current, nil
}

// load completes a text by reading it, or returns the last one if that has the same version.
func (r *Reader) load(ctx context.Context, wanted *text) (loaded *text, _ error) {
	if loaded = r.lastText(wanted.vg); loaded != nil && loaded.version == wanted.version {
		return loaded, nil
	}
	err := r.inTurn(ctx, "volume group "+wanted.vg, func() (err error) {
		last := r.lastText(wanted.vg)
		if last != nil && last.version == wanted.version {
			loaded = last
			return nil
		}
		if wanted.raw, err = r.readText(ctx, wanted.areas[0]); err != nil {
			return err
		}
		wanted.outline, wanted.err = parseOutline(wanted.raw)
		wanted.metadata = lazy.Values(wanted.parse)
		if last != nil {
			wanted.parsed.Store(last.parsed.Load())
		}
		loaded = wanted

		r.mu.Lock()
		defer r.mu.Unlock()
		r.texts[wanted.vg] = wanted
		return nil
	})
	return loaded, err
}

func (r *Reader) lastText(vg string) *text {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.texts[vg]
}

// checkBound verifies that a text has the name and the PVs that pvs reported, and that none is flagged as missing.
//
// A simulated SAN also lists the data file of each volume as a PV. That has no label, and pvs does not report it.
func (t *text) checkBound(root string) error {
	if t.err != nil {
		return t.err
	}
	if t.outline.Name != t.vg {
		return fmt.Errorf("it has been renamed to %q", t.outline.Name)
	}
	unlisted := map[string]bool{}
	for _, m := range t.members {
		unlisted[m.pv] = true
	}
	for _, pv := range t.outline.Children(physicalVolumes) {
		uuid := compact(pv.Text("id"))
		if slices.Contains(flagsOf(pv), "MISSING") {
			return fmt.Errorf("PV %q is flagged as missing", uuid)
		}
		if !unlisted[uuid] && !isRegularFile(filepath.Join(root, pv.Text("device"))) {
			return fmt.Errorf("PV %q has no device", uuid)
		}
		delete(unlisted, uuid)
	}
	if len(unlisted) > 0 {
		return errors.New("a PV has left it")
	}
	return nil
}

func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}
