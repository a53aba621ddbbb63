package offsite

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qemuimg"
)

// Findings are the result of a verification of one guest's backups.
type Findings struct {
	Verified int // number of backups
	Damage   []string
	// Urgent is damage that was not known, or that affects the latest backup.
	Urgent string
	// Unmarked means that the remote does not record the damage, so an upload would not notice it.
	Unmarked bool
	Notes    []string
}

// Verify reads a backup of a guest, or all if id is empty, with all that they depend on. It marks damaged files, so that the
// next upload begins a chain. The error is about a file that could not be read, and does not void the findings.
func (r Remote) Verify(ctx context.Context, g Guest, id string, progress io.Writer) (Findings, error) {
	if id == "" {
		return r.verify(ctx, g, r.Catalog(ctx, g), progress)
	}
	e := r.Backup(ctx, g, id)
	e.Suspect = false // the retries of a policy would download it each time
	return r.verify(ctx, g, backupdir.Catalog{e}, progress)
}

func (r Remote) verify(ctx context.Context, g Guest, backups backupdir.Catalog, progress io.Writer) (found Findings, unread error) {
	latest, _ := g.Listed().Find("")
	for _, c := range g.Chains {
		selected := backups.Where(func(e backupdir.Entry) bool { return e.Dir == c.Dir })
		if len(selected) == 0 {
			continue
		}
		qemuimg.Announce(progress, "verifying "+c.Dir, 0)
		v := verifier{Reader: r.Reader(c), results: map[string]error{}}
		v.load = v.loader(ctx)
		intact := 0
		for _, e := range selected {
			switch err := v.backup(ctx, e); {
			case err == nil:
				intact++
			case ctx.Err() != nil:
				return found, ctx.Err()
			case api.KindOf(err) == api.KindUnknown:
				unread = cmp.Or(unread, err)
			default:
				v.record(ctx, &found, e, err)
				if e.ID == latest.ID && e.Dir == latest.Dir {
					found.Urgent = err.Error()
				}
			}
		}
		found.Verified += intact
		if intact < len(c.IDs) {
			continue
		}
		if err := v.unmark(ctx, slices.Collect(maps.Keys(v.results))); err != nil {
			found.Notes = append(found.Notes, "an intact chain remains marked as damaged: "+err.Error())
		}
	}
	return found, unread
}

// verifier reads each file of a chain once.
type verifier struct {
	*Reader
	load    backupdir.Loader
	results map[string]error // by file
}

func (v verifier) record(ctx context.Context, found *Findings, e backupdir.Entry, damage error) {
	if slices.Contains(found.Damage, damage.Error()) {
		return
	}
	found.Damage = append(found.Damage, damage.Error())
	name, isNew := v.Chain.news(damage)
	if !isNew {
		return
	}
	found.Urgent = damage.Error()
	if !e.Readable() { // the password may be wrong, and an upload reads the manifests anyway
		return
	}
	if err := v.mark(ctx, name); err != nil {
		found.Unmarked = true
		found.Notes = append(found.Notes, "the damage is not marked, so use 'virtlvm backup copy --new-chain': "+err.Error())
	}
}

func (v verifier) backup(ctx context.Context, e backupdir.Entry) error {
	if e.Problem != nil && !e.Suspect {
		return e.Problem
	}
	needed, err := needs(e.Manifest, v.load)
	if err != nil {
		return err
	}
	v.results[backupdir.ManifestName(e.ID)] = nil
	for _, f := range needed {
		if _, done := v.results[f.name]; !done {
			v.results[f.name] = v.content(ctx, f)
		}
		if err := v.results[f.name]; err != nil {
			return err
		}
	}
	return nil
}

func (v verifier) content(ctx context.Context, f need) error {
	content, err := v.file(ctx, f.name, f.Size)
	if err != nil {
		return err
	}
	damage := v.damaged(f.name, backupdir.WrongChecksum)
	if f.sums != nil {
		sums, err := v.file(ctx, f.sums.name, f.sums.Size)
		if err != nil {
			return err
		}
		return backupdir.VerifyContent(content, sums, f.Size, damage)
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(content, 0, f.Size)); err != nil {
		return err
	}
	if fmt.Sprintf("%x", hash.Sum(nil)) != f.SHA256 {
		return damage
	}
	return nil
}
