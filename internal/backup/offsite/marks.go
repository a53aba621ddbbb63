package offsite

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
)

// damagedName is a file that ends a chain. Release 0.3.0 knows no other mark.
const damagedName = "damaged"

func (c Chain) marked(name string) bool { return c.has(backupdir.MarkName(name)) }

// marks lists those of single files.
func (c Chain) marks() []string {
	return slices.DeleteFunc(c.names(), func(name string) bool { return !strings.HasSuffix(name, backupdir.MarkName("")) || !c.has(name) })
}

// ended reports whether damage was found, so that no backup is added.
func (c Chain) ended() bool { return c.has(damagedName) || len(c.marks()) > 0 }

// suspicion returns an error if the chain is marked as a whole, and no older version of a file can explain that.
func (r *Reader) suspicion() error {
	if !r.Chain.has(damagedName) || len(r.Chain.marks()) > 0 {
		return nil
	}
	for _, versions := range r.Chain.files {
		if !versions[0].Current() {
			return nil
		}
	}
	return api.WrapError(api.KindBadRequest, r.Chain.Dir+" in "+r.Path+" has failed a verification", backupdir.ErrDamaged)
}

// news returns the file that a problem is about, unless that is marked already.
func (c Chain) news(problem error) (name string, isNew bool) {
	damage, found := errors.AsType[backupdir.DamageError](problem)
	return damage.Name, found && !c.marked(damage.Name)
}

// mark records that a file is damaged, and ends its chain.
func (r *Reader) mark(ctx context.Context, damaged string) error {
	for _, name := range []string{backupdir.MarkName(damaged), damagedName} {
		if r.Chain.has(name) {
			continue
		}
		f := rclone.File{Path: path.Join(r.Chain.Dir, name)}
		if err := r.put(ctx, f.Path, damaged+" is damaged."); err != nil {
			return err
		}
		r.Chain.files[name] = append(r.Chain.files[name], f)
	}
	return nil
}

// unmark removes the marks of a chain whose backups are all intact. Those of lost files remain.
func (r *Reader) unmark(ctx context.Context, intact []string) error {
	var names []string
	for _, name := range intact {
		if r.Chain.marked(name) {
			names = append(names, backupdir.MarkName(name))
		}
	}
	if r.Chain.has(damagedName) && len(names) == len(r.Chain.marks()) {
		names = slices.Insert(names, 0, damagedName)
	}
	return r.deleteAll(ctx, r.Chain, names)
}

func (r Remote) deleteAll(ctx context.Context, c Chain, names []string) error {
	for _, name := range names {
		if err := r.Delete(ctx, path.Join(c.Dir, name)); err != nil {
			return err
		}
	}
	return nil
}
