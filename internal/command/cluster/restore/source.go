package restore

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
)

// source is a backup directory or a remote.
type source struct {
	dir    string
	remote api.FromRemote
}

// saved is a guest with the backup from which it would be restored.
type saved struct {
	backupdir.Entry
	name       string // that it gets
	definition []byte
	// file is the path of its manifest, if that is in a file system.
	file string
	// problem is set if the guest has no usable backup. The manifest is then the latest readable one, or has only the UUID.
	problem string
	// namesake means that a guest with a later backup gets its name.
	namesake bool
	// damage is set if the guest exists, and is restored because it has lost a disk.
	damage damage
	// rivals is that of offsite.Guest.Rivals.
	rivals string
	// warnings apply if it is restored.
	warnings []api.Warning
	// recent are the last of its backups, and inTime those of them that the request allows.
	recent, inTime backupdir.Catalog
	first          time.Time // no earlier than its first backup
}

// reader finds the latest usable backup of each guest.
type reader struct {
	deps.Deps
	asOf time.Time
	// cluster, if set, is the only one whose uploads count.
	cluster string
	// recoveries are those of history.
	recoveries []time.Time
}

func (k reader) read(ctx context.Context, from string) (_ source, all []saved, _ error) {
	isRemote, err := k.isRemote(ctx, from)
	if err != nil {
		return source{}, nil, refuse.TimeoutAsRefusal(err)
	}
	if !isRemote && k.cluster != "" {
		return source{}, nil, refuse.BadRequest("%s is a backup directory, and only a remote records clusters; omit --cluster", from)
	}
	if !isRemote {
		all, err := k.readDirectory(ctx, from)
		return source{dir: from}, all, refuse.TimeoutAsRefusal(err)
	}
	remote, err := k.Remotes().Open(ctx, from)
	if err != nil {
		return source{}, nil, err
	}
	remote.Versions = true
	err = offsite.With(ctx, remote, func(r offsite.Remote) error {
		guests, err := r.Guests(ctx)
		if err != nil {
			return err
		}
		if k.cluster != "" {
			guests = uploadedBy(guests, k.cluster)
			if len(guests) == 0 {
				return api.Errorf(api.KindNotFound, "%s has no backup from a cluster %q; omit --cluster to see the choices",
					r.Path, k.cluster)
			}
		}
		all, err = collect(guests, func(g offsite.Guest) (saved, error) { return k.readCopy(ctx, r, g), ctx.Err() })
		return err
	})
	return source{remote: api.FromRemote{Remote: remote.Path}}, all, err
}

// uploadedBy returns the guests that a cluster has uploaded, with only its chains.
func uploadedBy(guests []offsite.Guest, cluster string) (own []offsite.Guest) {
	for _, guest := range guests {
		if guest := guest.UploadedBy(cluster); len(guest.Chains) > 0 {
			own = append(own, guest)
		}
	}
	return own
}

// checkRivals refuses to choose among the clusters that have uploaded one of the requested guests.
func checkRivals(a api.ClusterRestoreArgs, all []saved) error {
	for _, g := range all {
		isRequested := (len(a.Guests) == 0 || g.matches(a.Guests)) && !g.matches(a.Except)
		if isRequested && g.rivals != "" {
			return refuse.BadRequest("several clusters have uploaded guest %s to %s, as after a drill: %s; specify one with --cluster",
				g.name, a.From, g.rivals)
		}
	}
	return nil
}

func (k reader) isRemote(ctx context.Context, from string) (bool, error) {
	if !filepath.IsAbs(from) {
		return rclone.IsRemote(from), nil
	}
	root, err := k.Files.Resolve(ctx, filepath.Join(from, offsite.Root))
	if inventory.IsGone(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	found, err := k.Files.IsDirectory(ctx, root)
	if inventory.IsGone(err) {
		return false, nil
	}
	return found, err
}

// enough reports whether the last backups of a guest include one to restore, and one from before any recovery. A request for
// a time needs them all, because only the earlier ones show that a clock was behind.
func (k reader) enough(recent backupdir.Catalog) bool {
	intact := recent.Where(func(e backupdir.Entry) bool { return e.Problem == nil })
	return k.asOf.IsZero() && len(intact) > 0 && !slices.ContainsFunc(k.recoveries, intact[0].Created.After)
}

// choose completes a guest that has its name and UUID. read returns the verified definition of a backup.
func (k reader) choose(g saved, recent backupdir.Catalog, read func(backupdir.Entry) ([]byte, error)) saved {
	g.name = cmp.Or(recent.Name(), g.name)
	g.recent = recent
	g.inTime = recent.Until(k.asOf, k.Now())
	e, found, passed := g.inTime.Usable(func(e backupdir.Entry) (err error) {
		g.definition, err = read(e)
		return err
	})
	if !found {
		if passed != nil {
			g.problem = passed.Error()
		}
		if last, found := g.inTime.Where(backupdir.Entry.Readable).Find(""); found {
			g.Entry = last
		}
		return g
	}
	g.Entry = e
	if passed != nil {
		g.warn(api.WarnProtection, "guest %s gets the older backup %s, because %v", g.name, e.ID, passed)
	}
	doubtful := recent.Where(func(e backupdir.Entry) bool { return !g.inTime.Has(e.ID) && e.Time().Before(k.asOf) })
	if last, found := doubtful.Find(""); found {
		g.warn(api.WarnOther, "backup %s of guest %s is not used, because a clock was wrong and it may be later than the requested time",
			last.ID, g.name)
	}
	if e.Suspect {
		g.warn(api.WarnOther, "backup %s of guest %s has failed a verification, and there is no other; its restore may fail", e.ID, g.name)
	}
	return g
}

func (g *saved) warn(code, format string, args ...any) {
	g.warnings = append(g.warnings, api.Warning{Code: code, Message: fmt.Sprintf(format, args...)})
}

func newSaved(name, uuid string) saved {
	return saved{name: name, Entry: backupdir.Entry{Manifest: backupdir.Manifest{UUID: uuid}}}
}

// collect reads guests in parallel, and drops those without a name.
func collect[T any](guests []T, read func(T) (saved, error)) ([]saved, error) {
	all := make([]saved, len(guests))
	var group errgroup.Group
	group.SetLimit(8)
	for i, g := range guests {
		group.Go(func() (err error) {
			all[i], err = read(g)
			return err
		})
	}
	err := group.Wait()
	return slices.DeleteFunc(all, func(g saved) bool { return g.name == "" }), err
}

func (k reader) readDirectory(ctx context.Context, dir string) ([]saved, error) {
	found, err := k.BackupRoots().BackupDirs(ctx, dir, "")
	if err != nil {
		return nil, err
	}
	var lists guestLists
	all, err := collect(found.All(), func(r backupdir.Owned) (saved, error) { return k.readSubdirectory(ctx, r, &lists) })
	if unusable := lists.unusable.Load(); unusable != nil {
		api.Warn(ctx, api.WarnNotChecked, "",
			"some backups lack their list of guests (%v), so deleted guests may be restored, and missing ones may go unnoticed", *unusable)
	}
	return all, err
}

// guestLists reads the lists of guests that the backups in a directory share.
type guestLists struct {
	files    backupdir.Censuses
	unusable atomic.Pointer[error] // about one of them
}

// inline gives some backups their lists. It fails only if the storage does not respond.
func (l *guestLists) inline(ctx context.Context, r backupdir.Repo, backups backupdir.Catalog) error {
	for i, e := range backups {
		cluster, err := l.files.Inline(ctx, r, e.Cluster)
		if api.KindOf(err) == api.KindUnknown {
			return err
		}
		if err != nil {
			l.unusable.Store(&err)
		}
		backups[i].Cluster = cluster
	}
	return nil
}

func (k reader) readSubdirectory(ctx context.Context, r backupdir.Owned, lists *guestLists) (saved, error) {
	if r.UUID != "" && !r.Original {
		api.Warn(ctx, api.WarnOther, "", "%s is left out, because it is a copy or was renamed; restore it with %s",
			r.Path, api.Advise("virtlvm backup restore %s --dir %s", filepath.Base(r.Path), filepath.Dir(r.Path)))
		return saved{}, nil
	}
	ids, err := r.IDs(ctx)
	if len(ids) == 0 {
		return saved{}, err
	}
	all, err := r.Catalog(ctx, ids)
	if err != nil {
		return saved{}, err
	}
	own := all.Where(func(e backupdir.Entry) bool { return !e.Readable() || e.UUID == r.UUID })
	if err := lists.inline(ctx, r.Repo, own); err != nil {
		return saved{}, err
	}
	blank := newSaved(filepath.Base(r.Path), r.UUID)
	if name, uuid, found := r.UnreadableNamesake(); found {
		blank = newSaved(name, uuid)
	}
	g := k.choose(blank, own, func(e backupdir.Entry) ([]byte, error) {
		definition, _, err := r.Repo.Guest(ctx, e.Manifest)
		return definition, err
	})
	if !g.Readable() {
		return g, nil
	}
	g.first = backupdir.TimeOf(own[0].ID)
	g.file = filepath.Join(r.Path, backupdir.ManifestName(g.ID))
	if test := r.Test(ctx, g.ID); test != nil && test.Result == api.TestFailed {
		g.warn(api.WarnOther, "backup %s of guest %s did not boot in its test; --as-of selects an earlier one", g.ID, g.name)
	}
	return g, nil
}

func (k reader) readCopy(ctx context.Context, r offsite.Remote, listed offsite.Guest) saved {
	read := func(e backupdir.Entry) ([]byte, error) { return r.Reader(listed.Chain(e)).Definition(ctx, e) }
	blank := newSaved(listed.Label, listed.UUID)
	g := k.choose(blank, r.Recent(ctx, listed, k.enough), read)
	if (g.problem != "" || g.Suspect) && len(g.recent) < len(listed.Listed()) {
		g = k.choose(blank, r.Catalog(ctx, listed), read)
	}
	if !g.Readable() {
		return g
	}
	g.first = backupdir.TimeOf(listed.Listed()[0].ID)
	if filepath.IsAbs(r.Path) {
		g.file = filepath.Join(r.Path, listed.Chain(g.Entry).ManifestPath(g.ID))
	}
	g.rivals = listed.Rivals(g.Entry, listed.Listed().Until(k.asOf, k.Now()))
	return g
}
