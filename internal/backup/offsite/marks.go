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

// marked reports whether a file is marked as damaged.
func (c Chain) marked(name string) bool { return c.has(backupdir.MarkName(name)) }

// marks lists the marks of single files.
func (c Chain) marks() []string {
	var marks []string
	for _, name := range c.names() {
		if strings.HasSuffix(name, backupdir.MarkName("")) && c.has(name) {
			marks = append(marks, name)
		}
	}
	return marks
}

// ended reports whether damage was found, so that no backup is added.
func (c Chain) ended() bool { return c.has(damagedName) || len(c.marks()) > 0 }

// suspicion returns an error if the chain is marked as a whole, and no older version of a file can explain that.
func (r *Reader) suspicion() error {
	markedAsWhole := r.Chain.has(damagedName) && len(r.Chain.marks()) == 0
	if !markedAsWhole {
		return nil
	}

	for _, versions := range r.Chain.files {
		if oldest := versions[0]; !oldest.Current() {
			return nil
		}
	}
	return api.WrapError(api.KindBadRequest, r.Chain.Dir+" in "+r.Path+" has failed a verification", backupdir.ErrDamaged)
}

// newDamage returns the file that a problem is about. isNew is false if the problem is no damage, or the file is marked already.
func (c Chain) newDamage(problem error) (name string, isNew bool) {
	damage, found := errors.AsType[backupdir.DamageError](problem)
	return damage.Name, found && !c.marked(damage.Name)
}

// mark records that a file is damaged, and ends its chain.
func (r *Reader) mark(ctx context.Context, damaged string) error {
	for _, name := range []string{backupdir.MarkName(damaged), damagedName} {
		if r.Chain.has(name) {
			continue
		}
		file := rclone.File{Path: path.Join(r.Chain.Dir, name)}
		if err := r.put(ctx, file.Path, damaged+" is damaged."); err != nil {
			return err
		}
		r.Chain.files[name] = append(r.Chain.files[name], file)
	}
	return nil
}

// unmark removes the marks of the intact files of a chain whose backups are all intact. The marks of lost files remain, and
// the chain then stays ended.
func (r *Reader) unmark(ctx context.Context, intact []string) error {
	var obsolete []string
	for _, name := range intact {
		if r.Chain.marked(name) {
			obsolete = append(obsolete, backupdir.MarkName(name))
		}
	}

	noMarkRemains := len(obsolete) == len(r.Chain.marks())
	if r.Chain.has(damagedName) && noMarkRemains {
		obsolete = slices.Insert(obsolete, 0, damagedName)
	}
	return r.deleteAll(ctx, r.Chain, obsolete)
}

// deleteAll deletes files of a chain in the given order, and stops at the first failure.
func (r Remote) deleteAll(ctx context.Context, chain Chain, names []string) error {
	for _, name := range names {
		if err := r.Delete(ctx, path.Join(chain.Dir, name)); err != nil {
			return err
		}
	}
	return nil
}
