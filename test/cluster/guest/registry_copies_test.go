package guest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var vm1Note = "/state/registry/" + cluster.UUID(1) + ".json"

// keptOn returns all definitions that a host has kept.
func keptOn(h *cluster.Host) (all string) {
	for _, pattern := range []string{"*.xml", "earlier/*/*.xml"} {
		files, _ := filepath.Glob(h.Dir + "/state/registry/kept/" + pattern)
		for _, file := range files {
			all += cluster.HostFile(h, strings.TrimPrefix(file, h.Dir))
		}
	}
	return all
}

func TestRestoredHostReplacesNothing(t *testing.T) {
	suite.Ordinary(t)
	for _, note := range []string{"none", "old", "current"} {
		for _, age := range []time.Duration{30 * 24 * time.Hour, 0} {
			for _, author := range []bool{true, false} {
				t.Run(fmt.Sprintf("note %s, age %s, author %t", note, age, author), func(t *testing.T) {
					r, c := rig.NewRegistered(t)
					h := map[bool]*cluster.Host{true: r.A, false: r.B}[author]
					r.Sync()
					definition, oldNote := cluster.HostFile(h, rig.VM1Definition), cluster.HostFile(h, vm1Note)
					r.Edit(r.A, 51)
					r.PutFile(r.A, rig.VM1TPM, "second")
					r.Sync()

					h.StopDaemon()
					r.PutFile(h, rig.VM1Definition, definition)
					if age > 0 {
						require.NoError(t, os.Chtimes(h.Dir+rig.VM1Definition, time.Time{}, time.Now().Add(-age)))
					}
					r.PutFile(h, rig.VM1TPM, "first")
					switch note {
					case "none":
						require.NoError(t, os.Remove(h.Dir+vm1Note))
					case "old":
						r.PutFile(h, vm1Note, oldNote)
					}
					h.StartDaemon()
					r.Sync()
					if note == "current" && age == 0 { // the same as 'virsh define' of the old file
						hasVersion(r, 50, c)
						assert.Contains(t, keptOn(h), ">51<")
						assert.Contains(t, keptOn(c), ">51<")
						return
					}
					hasVersion(r, 51, r.A, r.B, c)
					assert.Contains(t, keptOn(h), ">50<")
					r.StartOn(h)
					assert.Equal(t, "second", cluster.HostFile(h, rig.VM1TPM))
				})
			}
		}
	}
}

// The running host has stored the first edit, but its author has not seen that yet.
func TestRegisteredEditIsUndoneAtOnce(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.Edit(r.A, 51)
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "does not have its newest definition")
	r.Edit(r.A, 50)
	r.Sync()
	hasVersion(r, 50, r.A, r.B, c)
	assert.Empty(t, r.Registration(c).Conflicts)
}

func domrename(r *rig.Rig, h *cluster.Host, to string) {
	r.T.Helper()
	doc := []byte(cluster.HostFile(h, rig.VM1Definition))
	require.NoError(r.T, h.Virt.UndefineStopped(ctx, "vm1"))
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte(">vm1<"), []byte(">"+to+"<"), 1))
	require.NoError(r.T, err)
}

func TestRegisteredRename(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		prepare func(r *rig.Rig)
		want    string
	}{
		"stopped": {func(*rig.Rig) {}, "new"},
		"running": {func(r *rig.Rig) { r.StartOn(r.B) }, "vm1"},
		"saved":   {func(r *rig.Rig) { r.StartOn(r.B); saveVM1(r, r.B) }, "vm1"},
	} {
		t.Run(name, func(t *testing.T) {
			r, third := rig.NewRegistered(t)
			c.prepare(r)
			domrename(r, r.A, "new")
			r.Sync()
			for _, h := range []*cluster.Host{r.A, r.B, third} {
				assert.Equal(t, c.want, rig.NameOf(h, cluster.UUID(1)), h.Name)
				assert.Empty(t, rig.ProblemsOf(h))
			}
			assert.Equal(t, c.want == "vm1", strings.Contains(keptOn(r.A), ">new<"))
		})
	}
}

func TestRegisteredRenameToATakenName(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	cluster.Define(t, r.B, "new", 7)
	domrename(r, r.A, "new")
	r.Sync()
	assert.Equal(t, "vm1", rig.NameOf(r.B, cluster.UUID(1)), "it is not undefined")
	require.ErrorContains(t, r.B.Virt.Start(ctx, "vm1"), "has its name on kvm-b; rename one of them")
	require.NoError(t, r.B.Virt.UndefineStopped(ctx, "new"))
	r.Until("kvm-b follows", func() bool { return rig.NameOf(r.B, cluster.UUID(1)) == "new" })
	require.NoError(t, r.B.Virt.Start(ctx, "new"))
}

func TestRecordRemoved(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.Sync()
	_, err := r.A.Run("lvremove", "-f", rig.VM1Record)
	require.NoError(t, err)
	r.Sync()
	hasVersion(r, 50, r.A, r.B, c)
	r.StartOn(c)
	assert.Equal(t, "first", cluster.HostFile(c, rig.VM1TPM), "no host is known to have the newest copy, so all keep theirs")
}

func TestRecordVGRemoved(t *testing.T) {
	suite.Ordinary(t)
	r, c := rig.NewRegistered(t)
	r.Sync()
	for _, h := range r.Cluster.Hosts {
		h.StopDaemon()
		r.PutFile(h, vm1Note, strings.Replace(cluster.HostFile(h, vm1Note), "vg_san", "vg_retired", 1))
	}
	_, err := r.A.Run("lvremove", "-f", "vg_san/"+model.RecordLV(cluster.UUID(1)))
	require.NoError(t, err)
	r.A.StartDaemon()
	r.B.StartDaemon()
	r.Sync()
	assert.Contains(t, rig.ProblemsOf(r.A), "volume group vg_retired, which was not found")
	require.ErrorContains(t, r.A.Virt.Start(ctx, "vm1"), "run 'virtlvm guest unregister "+cluster.UUID(1))

	v := r.MustAsk(r.A, api.KindGuestUnregister, rig.VM1Args).End()
	assert.Contains(t, v.Reason, "is no longer registered")
	assert.Contains(t, v.Reason, "kvm-c may still consider it registered")
	c.StartDaemon()
	r.Sync()
	for _, h := range []*cluster.Host{r.A, r.B, c} {
		assert.Empty(t, rig.ProblemsOf(h))
		r.StartOn(h)
		require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
	}
}

func TestUnreachableRecordIsNotAbandoned(t *testing.T) {
	suite.Ordinary(t)
	r, _ := rig.NewRegistered(t)
	r.Sync()
	err := r.A.Node().Registry.Abandon(ctx, cluster.UUID(1), "vg_san")
	require.ErrorContains(t, err, "which kvm-b can access")
	assert.NotEmpty(t, cluster.HostFile(r.A, vm1Note))
}
