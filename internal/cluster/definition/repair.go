package definition

import (
	"bytes"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/record/registration"
)

// Repair corrects the settings with which a guest cannot start, and changes nothing else. It corrects the record of a registered
// guest, which all hosts follow, and otherwise this host's definition. An error means that it should be repeated. It needs no lock
// of its own, because it replaces only the definition that it has read.
func Repair() Change {
	return Change{make: func(ctx context.Context, e Editor, g Guest) (*request, error) {
		entry, registered := e.Registry.Lookup(g.UUID)
		if entry.Guest != nil {
			return nil, e.repairRecord(ctx, entry)
		}
		if registered {
			return nil, inUse("the record of guest %s has not been read yet", g.UUID)
		}
		return nil, e.Local.Change(ctx, g.UUID, func(t *Turn) error { return e.repairCopy(ctx, t, g) })
	}}
}

func (e Editor) repairCopy(ctx context.Context, t *Turn, g Guest) error {
	dom, err := e.Lookup.Definition("", g.UUID)
	if dom == nil {
		return err
	}
	im := &images{}
	changed, err := t.Rewrite(ctx, dom.Name, func(doc []byte) ([]byte, error) { return e.finish(ctx, doc, im) })
	if err != nil {
		return err
	}
	if changed {
		reportRepair(ctx, dom.Name)
	}
	return im.unread
}

func (e Editor) repairRecord(ctx context.Context, entry registration.Entry) error {
	stored := entry.Guest.Definition
	im := &images{}
	doc, err := e.finish(ctx, []byte(stored.XML), im)
	if err != nil {
		return err
	}
	if bytes.Equal(doc, []byte(stored.XML)) {
		return im.unread
	}

	if err := e.replaceInRecord(ctx, entry, doc); err != nil {
		return err
	}
	reportRepair(ctx, entry.Name)
	return e.Registry.Refresh(ctx, entry.UUID)
}

// replaceInRecord replaces the definition of an entry, unless the record has another one by now. Hosts that each corrected their
// own copy would report conflicting edits.
func (e Editor) replaceInRecord(ctx context.Context, entry registration.Entry, doc []byte) error {
	stored := entry.Guest.Definition
	return e.Registry.Change(ctx, entry.UUID, func(g *registration.Guest) error {
		if g.Definition.Digest != stored.Digest {
			return inUse("the definition of guest %s was changed during its repair", entry.Name)
		}
		g.Replace(registration.NewDefinition(doc, stored.Host, stored.Time))
		return nil
	})
}

func reportRepair(ctx context.Context, guest string) {
	api.Warn(ctx, api.WarnRecovered, "", "the definition of guest %s was repaired: its disk settings did not match its images", guest)
}
