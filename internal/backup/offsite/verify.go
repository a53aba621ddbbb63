package offsite

import (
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
func (r Remote) Verify(ctx context.Context, guest Guest, id string, progress io.Writer) (Findings, error) {
	if id == "" {
		return r.verify(ctx, guest, r.Catalog(ctx, guest), progress)
	}

	// A mark counts as damage here. Otherwise the retries of a policy would download the backup each time.
	entry := r.Backup(ctx, guest, id)
	entry.Suspect = false
	return r.verify(ctx, guest, backupdir.Catalog{entry}, progress)
}

// verify verifies some backups of a guest, chain by chain. It returns the findings with an error too.
func (r Remote) verify(ctx context.Context, guest Guest, backups backupdir.Catalog, progress io.Writer) (Findings, error) {
	latest, _ := guest.Listed().Find("")

	var findings Findings
	var firstReadErr error
	for _, chain := range guest.Chains {
		selected := backups.Where(func(entry backupdir.Entry) bool { return entry.Dir == chain.Dir })
		if len(selected) == 0 {
			continue
		}
		qemuimg.Announce(progress, "verifying "+chain.Dir, 0)

		reader := r.Reader(chain)
		v := &verifier{Reader: reader, load: reader.loader(ctx), latest: latest, findings: &findings, results: map[string]error{}}
		if err := v.backups(ctx, selected); err != nil {
			return findings, err
		}
		if firstReadErr == nil {
			firstReadErr = v.firstReadErr
		}
	}
	return findings, firstReadErr
}

// verifier reads each file of a chain once.
type verifier struct {
	*Reader
	load     backupdir.Loader
	latest   backupdir.Entry // the guest's latest backup, in any chain
	findings *Findings       // shared by the guest's chains

	results      map[string]error // by file
	firstReadErr error            // a failure that says nothing about the backup, as in an outage
}

// backups verifies some backups of the chain, and removes its marks if that shows all to be intact. It fails only if the
// context has ended.
func (v *verifier) backups(ctx context.Context, selected backupdir.Catalog) error {
	intact := 0
	for _, entry := range selected {
		err := v.backup(ctx, entry)
		if err == nil {
			intact++
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		v.failed(ctx, entry, err)
	}
	v.findings.Verified += intact

	if intact < len(v.Chain.IDs) {
		return nil
	}
	if err := v.unmark(ctx, slices.Collect(maps.Keys(v.results))); err != nil {
		v.findings.Notes = append(v.findings.Notes, "an intact chain remains marked as damaged: "+err.Error())
	}
	return nil
}

// failed accounts for a backup that is damaged or could not be read.
func (v *verifier) failed(ctx context.Context, entry backupdir.Entry, err error) {
	if api.KindOf(err) == api.KindUnknown {
		if v.firstReadErr == nil {
			v.firstReadErr = err
		}
		return
	}

	v.recordDamage(ctx, entry, err)
	if entry.ID == v.latest.ID && entry.Dir == v.latest.Dir {
		v.findings.Urgent = err.Error()
	}
}

// recordDamage adds damage to the findings once, and marks it in the remote if it is new.
func (v *verifier) recordDamage(ctx context.Context, entry backupdir.Entry, damage error) {
	findings := v.findings
	if slices.Contains(findings.Damage, damage.Error()) {
		return
	}
	findings.Damage = append(findings.Damage, damage.Error())

	name, isNew := v.Chain.newDamage(damage)
	if !isNew {
		return
	}
	findings.Urgent = damage.Error()

	if !entry.Readable() { // the password may be wrong, and an upload reads the manifests anyway
		return
	}
	if err := v.mark(ctx, name); err != nil {
		findings.Unmarked = true
		findings.Notes = append(findings.Notes, "the damage is not marked, so use 'virtlvm backup copy --new-chain': "+err.Error())
	}
}

// backup verifies the files that a backup needs, up to the first that fails. A backup that is only suspect is read again.
func (v *verifier) backup(ctx context.Context, entry backupdir.Entry) error {
	if entry.Problem != nil && !entry.Suspect {
		return entry.Problem
	}
	needed, err := needs(entry.Manifest, v.load)
	if err != nil {
		return err
	}
	v.results[backupdir.ManifestName(entry.ID)] = nil // it was decoded, so it is intact

	for _, file := range needed {
		if _, done := v.results[file.name]; !done {
			v.results[file.name] = v.content(ctx, file)
		}
		if err := v.results[file.name]; err != nil {
			return err
		}
	}
	return nil
}

// content compares an image with its block sums, and any other file with its checksum.
func (v *verifier) content(ctx context.Context, file need) error {
	content, err := v.file(ctx, file.name, file.Size)
	if err != nil {
		return err
	}
	damage := v.damaged(file.name, backupdir.WrongChecksum)

	if file.sums != nil {
		sums, err := v.file(ctx, file.sums.name, file.sums.Size)
		if err != nil {
			return err
		}
		return backupdir.VerifyContent(content, sums, file.Size, damage)
	}

	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(content, 0, file.Size)); err != nil {
		return err
	}
	if fmt.Sprintf("%x", hash.Sum(nil)) != file.SHA256 {
		return damage
	}
	return nil
}
