package offsite_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/test/backupfixture"
)

var (
	firstSeed = flag.Uint64("offsite.seed", 1, "seed of the first sequence of TestOffsiteProperty")
	sequences = flag.Uint64("offsite.runs", 2, "number of its sequences, each with and without crypt")
	steps     = flag.Int("offsite.steps", 20, "number of steps in each")
)

// TestOffsiteProperty lets two clusters upload the same guest to a remote that loses and changes files. The first also has
// another guest.
func TestOffsiteProperty(t *testing.T) {
	withAndWithoutCrypt(t, func(t *testing.T, server *server) {
		counts := map[string]int{}
		for seed := *firstSeed; seed < *firstSeed+*sequences; seed++ {
			t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
				w := newWorld(t, server.newRemote(t), rand.New(rand.NewPCG(seed, uint64(len(server.suffix)))), counts)
				for range *steps {
					w.step()
				}
				for _, s := range w.sites {
					w.heal(s)
				}
			})
		}
		t.Log(counts)
	})
}

// world models the remote from the writes, the deletions and the damage alone.
type world struct {
	t      *testing.T
	random *rand.Rand
	far    *farSide
	sites  []*quickSite
	counts map[string]int

	acting    *quickSite
	files     map[string]condition          // by path
	manifests map[string]backupdir.Manifest // by path
	owners    map[string]string             // by chain
}

type condition int

const (
	gone condition = iota
	truncated
	rotten
	sound
)

func newWorld(t *testing.T, far *farSide, random *rand.Rand, counts map[string]int) *world {
	w := &world{
		t: t, random: random, far: far, counts: counts,
		files: map[string]condition{}, manifests: map[string]backupdir.Manifest{}, owners: map[string]string{},
	}
	for range 3 {
		w.sites = append(w.sites, newQuickSite(t, far, 1+random.IntN(2)))
		w.sites[len(w.sites)-1].Content = w.sites[0].Content
	}
	w.sites[1].settings.Cluster = theirs
	w.sites[2].UUID = "00000000-0000-4000-8000-000000000002"
	w.sites[2].settings.UUID = w.sites[2].UUID
	for _, s := range w.sites {
		s.backUp(true)
	}
	far.changed = w.changed
	return w
}

func pick[T any](w *world, choices ...T) T { return choices[w.random.IntN(len(choices))] }

func (w *world) step() {
	actions := map[string]func(*quickSite){
		"backup": w.backUp, "upload": w.upload, "outage": w.interrupt, "verify": w.verify, "damage": w.damage, "prune": w.prune,
		"rename": w.rename, "policy": w.changePolicy, "clock": w.stepClock, "takeover": w.takeOver, "new share": w.loseShare,
		"bad sector": w.badSector,
		"night":      func(s *quickSite) { w.backUp(s); w.upload(s) },
	}
	frequent := slices.Repeat([]string{"night", "night", "night", "damage", "damage", "verify"}, 2)
	name := pick(w, append(slices.Sorted(maps.Keys(actions)), frequent...)...)
	site := pick(w, 0, 0, 0, 0, 1, 2)
	w.t.Log(name, " at site ", site)
	w.counts[name]++
	w.acting = w.sites[site]
	actions[name](w.acting)
}

// changed checks each write and deletion.
func (w *world) changed(name string, content []byte) {
	chain, id := path.Dir(name), backupdir.IDOf(name)
	if id == "" || strings.HasSuffix(name, ".damaged") {
		return
	}
	if content != nil && w.expired(chain) { // its first writer can begin it again
		delete(w.owners, chain)
	}
	w.owners[chain] = cmp.Or(w.owners[chain], w.acting.settings.Cluster)
	require.Equal(w.t, w.owners[chain], w.acting.settings.Cluster, "a cluster has changed another's %s", name)
	require.Contains(w.t, chain, w.acting.UUID)
	if content == nil {
		before := w.restorableDisks()
		delete(w.files, name)
		require.Equal(w.t, before, w.restorableDisks(), "the last restorable backup needed %s", name)
		return
	}
	require.NotEqual(w.t, sound, w.files[name], "%s is written twice", name)
	w.files[name] = sound
	if m, err := backupdir.Decode(id, content); err == nil {
		w.manifests[name] = m
	}
}

// expired reports whether nothing is left of a chain, not even the claim of a takeover.
func (w *world) expired(chain string) bool {
	for name, state := range w.files {
		if path.Dir(name) == chain && state != gone {
			return false
		}
	}
	claims, err := filepath.Glob(filepath.Join(w.far.dir, chain, "owner.*"))
	require.NoError(w.t, err)
	return len(claims) == 0
}

// worst returns the condition of the worst file that a backup in a chain needs.
func (w *world) worst(chain, id string) condition {
	manifest := func(id string) string { return path.Join(chain, backupdir.ManifestName(id)) }
	worst := min(w.files[manifest(id)], w.files[path.Join(chain, id+".xml")])
	for _, d := range w.manifests[manifest(id)].Disks {
		for at := id; at != ""; at = d.Parent {
			d, _ = w.manifests[manifest(at)].Disk(d.Target)
			image, sums := path.Join(chain, backupdir.ImageName(at, d.Target)), path.Join(chain, backupdir.SumsName(at, d))
			worst = min(worst, w.files[manifest(at)], w.files[image], w.files[sums])
		}
	}
	return worst
}

// restorableDisks returns those of the acting guest that have a sound backup in its cluster's chains.
func (w *world) restorableDisks() map[string]bool {
	all := map[string]bool{}
	for name, m := range w.manifests {
		if m.UUID == w.acting.UUID && w.owners[path.Dir(name)] == w.acting.settings.Cluster && w.worst(path.Dir(name), m.ID) == sound {
			for _, d := range m.Disks {
				all[d.Target] = true
			}
		}
	}
	return all
}

func (w *world) backUp(s *quickSite) {
	s.policy = pick(w, "nightly", "nightly", "nightly", "nightly", "weekly", "")
	s.disks = []string{"vda", "vdb"}[:pick(w, 1, 1, 1, 1, 1, 1, 2)]
	s.Compress = pick(w, true, false)
	s.backUp(pick(w, true, false, false))
}

func (w *world) upload(s *quickSite) { w.uploaded(s, s.upload()) }

func (w *world) uploaded(s *quickSite, result api.BackupCopyResult) {
	w.t.Logf("%+v", result)
	ids, err := s.IDs(w.t.Context())
	require.NoError(w.t, err)
	require.Equal(w.t, ids[len(ids)-1], result.Latest)
	e := s.remote.Backup(w.t.Context(), s.guest(), result.Latest)
	require.GreaterOrEqual(w.t, w.worst(e.Dir, e.ID), rotten, "the latest backup lacks a file")
	w.counts["expired chains"] += result.Expired
	if result.Damage != "" {
		w.counts["uploads that found damage"]++
	}
}

// interrupt ends an upload or its expiry at any write or deletion.
func (w *world) interrupt(s *quickSite) {
	w.backUp(s)
	var left atomic.Int64
	left.Store(w.random.Int64N(12))
	w.far.refuses = func(verb, _ string) bool { return verb != "read" && left.Add(-1) < 0 || left.Load() < 0 }
	result, err := s.tryUpload()
	w.far.refuses = func(string, string) bool { return false }
	if err == nil {
		w.uploaded(s, result)
	}
}

// verify checks that the catalogue then agrees with the model, and that what a restore would select has the right data.
func (w *world) verify(s *quickSite) {
	guests, err := s.remote.Find(w.t.Context(), offsite.Selection{UUID: s.UUID}, "")
	require.NoError(w.t, err)
	if len(guests) == 0 {
		return
	}
	found := s.verify()
	g := s.guest()
	catalog := s.remote.Catalog(w.t.Context(), g)
	for _, e := range catalog {
		require.Equal(w.t, w.worst(e.Dir, e.ID) == sound, e.Problem == nil, "backup %s in %s: %v", e.ID, e.Dir, e.Problem)
		require.True(w.t, e.Problem == nil || len(found.Damage) > 0, "the verification has missed that %v", e.Problem)
	}
	if e, usable, passed := catalog.Usable(func(e backupdir.Entry) error { return e.Problem }); usable {
		s.compare(g, e, false)
		w.counts["restores"]++
	} else {
		require.Error(w.t, passed)
	}
}

// heal checks that one verification and one upload overcome all that has happened.
func (w *world) heal(s *quickSite) {
	w.acting = s
	w.upload(s)
	w.verify(s)
	latest := s.upload().Latest
	e := s.remote.Backup(w.t.Context(), s.guest(), latest)
	require.Equal(w.t, sound, w.worst(e.Dir, e.ID))
}

func (w *world) damage(*quickSite) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(w.files)), func(name string) bool { return w.files[name] != sound })
	if len(names) == 0 {
		return
	}
	name := pick(w, names...)
	stored := filepath.Join(w.far.dir, name+w.far.suffix)
	w.files[name] = pick(w, gone, truncated, rotten, rotten)
	w.t.Log(name, w.files[name])
	switch w.files[name] {
	case gone:
		require.NoError(w.t, os.Remove(stored))
	case truncated:
		info, err := os.Stat(stored)
		require.NoError(w.t, err)
		require.NoError(w.t, os.Truncate(stored, w.random.Int64N(info.Size())))
	default:
		rot(w.t, stored, w.random.IntN(1<<20))
	}
}

// badSector makes a new image unreadable before its upload. The remote must not get it, and the next backup heals both sides.
func (w *world) badSector(s *quickSite) {
	w.backUp(s)
	ids, err := s.IDs(w.t.Context())
	require.NoError(w.t, err)
	id := ids[len(ids)-1]
	s.FS.Fault = backupfixture.BadSector(s.Image(id, "vda").Path, int64(s.block))
	_, err = s.tryUpload()
	require.ErrorContains(w.t, err, "it cannot be read")
	for _, m := range w.manifests {
		require.NotEqual(w.t, id, m.ID)
	}
	s.FS.Fault = nil
	w.backUp(s)
	w.upload(s)
}

func (w *world) prune(s *quickSite) { s.prune() }

func (w *world) rename(s *quickSite) { s.Name = pick(w, "vm 1", "db", "web") }

func (w *world) changePolicy(s *quickSite) {
	s.settings.ChainDays = pick(w, 1, 30)
	s.settings.Keep = nil
	for _, name := range []string{"nightly", "weekly"}[:pick(w, 1, 2)] {
		keep := pick(w, api.Retention{Last: 1}, api.Retention{Last: 3}, api.Retention{Daily: 2}, api.Retention{Last: 1, Monthly: 2})
		s.settings.Keep = append(s.settings.Keep, backupdir.Rules{Retention: keep, TimeZone: "UTC", Policy: name})
	}
}

func (w *world) stepClock(s *quickSite) { s.now = s.now.AddDate(0, 0, pick(w, -365, -1, 1, 31, 365)) }

func (w *world) loseShare(s *quickSite) {
	require.NoError(w.t, os.RemoveAll(s.Path))
	w.backUp(s)
}

func (w *world) takeOver(s *quickSite) {
	_, err := s.remote.TakeOver(w.t.Context(), s.settings.Cluster, []string{s.UUID})
	require.NoError(w.t, err)
	guests, err := s.remote.Guests(w.t.Context())
	require.NoError(w.t, err)
	for _, g := range guests {
		for _, c := range g.Chains {
			if g.UUID == s.UUID {
				w.owners[c.Dir] = s.settings.Cluster
			}
		}
	}
}
