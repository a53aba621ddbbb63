package layers

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
)

// expose renews model.TagExposed before a program gets write access to a volume. Unlike QEMU, it need not mark its writes in the
// dirty bitmaps, so the next backups must compare the disk.
func (li *Links) expose(ctx context.Context, v model.Volume) error {
	if listed, found := li.Resolver.Catalog.LastListed(v); found {
		v = listed
	}
	if !li.mayBeTracked(ctx, v) {
		return nil
	}

	ctx = view.New(ctx)
	v, err := li.reread(ctx, v)
	if err != nil {
		return err
	}
	tag := fmt.Sprint(model.TagExposed, li.Env.Now().UnixNano())
	if v.HasTag(tag) { // the value must change even if the clock has not
		tag += "0"
	}
	if err := li.setTags(ctx, v, []string{tag}, v.TagsWith(model.TagExposed)); err != nil {
		return api.Errorf(api.KindOf(err), "cannot record that the backups of %s may miss writes: %v; try again, or request only read access",
			v.Name(), err)
	}
	return nil
}

// mayBeTracked reports whether an incremental backup may rely on a volume: it has dirty bitmaps, or is a template or a frozen layer.
func (li *Links) mayBeTracked(ctx context.Context, v model.Volume) bool {
	if v.LockType == "none" { // its metadata has no lock, and gets no tags
		return false
	}
	if v.HasTag(model.TagShared) {
		return true
	}
	chain, err := li.NewScanner().Chain(ctx, []api.Image{{Path: "/dev/" + v.Name(), Format: storage.Qcow2}}, true)
	if err != nil {
		return !errors.Is(err, storage.ErrFormat)
	}
	return chain[0].Header.Bitmaps > 0
}
