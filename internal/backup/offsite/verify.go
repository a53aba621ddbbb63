package offsite

import (
	"cmp"
	"context"
	"errors"
	"io"
	"path"
	"strings"

	"virtlvm/internal/backup/backupdir"
)

// Verify reads some backups of a chain with all that they depend on. scratch is an empty private directory. A damaged chain
// is marked, so that the next upload begins another.
func (r *Reader) Verify(ctx context.Context, scratch backupdir.Repo, ids []string) error {
	err := r.verify(ctx, scratch, ids)
	if errors.Is(err, backupdir.ErrDamaged) && !r.Chain.Damaged() {
		const text = "A verification of this chain has failed.\n"
		_ = r.Write(ctx, path.Join(r.Chain.Dir, damagedName), int64(len(text)), strings.NewReader(text)) // the credentials may be read-only
	}
	return err
}

func (r *Reader) verify(ctx context.Context, scratch backupdir.Repo, ids []string) error {
	if err := r.Outline(ctx, scratch.Path, ids...); err != nil {
		return err
	}
	checker, done := scratch.Checker(backupdir.Structure), map[string]bool{}
	for _, id := range ids {
		b, err := checker.Open(ctx, id)
		if err != nil {
			return cmp.Or(ctx.Err(), r.damaged(backupdir.ManifestName(id), strings.ReplaceAll(err.Error(), scratch.Path+"/", "")))
		}
		for _, c := range b.Chains {
			for _, l := range c.Images {
				if done[l.File.Path] {
					break
				}
				done[l.File.Path] = true
				if err := r.verifyImage(ctx, scratch, l); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (r *Reader) verifyImage(ctx context.Context, scratch backupdir.Repo, l backupdir.Link) error {
	from := backupdir.Source{Repo: scratch, Chain: backupdir.Chain{Disk: l.Disk, Images: []backupdir.Link{l}}}
	if err := r.complete(ctx, &from); err != nil {
		return err
	}
	return from.Stream(ctx, 0, func(content io.Reader) error {
		_, err := io.Copy(io.Discard, content)
		return err
	})
}
