package cluster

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
	"virtlvm/test/cluster/suite"
)

var vm1Note = "/state/registry/" + UUID(1) + ".json"

// keptOn returns all definitions that a host has kept.
func keptOn(h *Host) (all string) {
	for _, pattern := range []string{"*.xml", "earlier/*/*.xml"} {
		files, _ := filepath.Glob(h.dir + "/state/registry/kept/" + pattern)
		for _, file := range files {
			all += hostFile(h, strings.TrimPrefix(file, h.dir))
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
					r, c := registeredRig(t)
					h := map[bool]*Host{true: r.a, false: r.b}[author]
					r.sync()
					definition, oldNote := hostFile(h, vm1Definition), hostFile(h, vm1Note)
					r.edit(r.a, 51)
					r.putFile(r.a, vm1TPM, "second")
					r.sync()

					h.StopDaemon()
					r.putFile(h, vm1Definition, definition)
					if age > 0 {
						require.NoError(t, os.Chtimes(h.dir+vm1Definition, time.Time{}, time.Now().Add(-age)))
					}
					r.putFile(h, vm1TPM, "first")
					switch note {
					case "none":
						require.NoError(t, os.Remove(h.dir+vm1Note))
					case "old":
						r.putFile(h, vm1Note, oldNote)
					}
					h.StartDaemon()
					r.sync()
					if note == "current" && age == 0 { // the same as 'virsh define' of the old file
						r.hasVersion(50, c)
						assert.Contains(t, keptOn(h), ">51<")
						assert.Contains(t, keptOn(c), ">51<")
						return
					}
					r.hasVersion(51, r.a, r.b, c)
					assert.Contains(t, keptOn(h), ">50<")
					r.startOn(h)
					assert.Equal(t, "second", hostFile(h, vm1TPM))
				})
			}
		}
	}
}

// The running host has stored the first edit, but its author has not seen that yet.
func TestRegisteredEditIsUndoneAtOnce(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.edit(r.a, 51)
	require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "does not have its newest definition")
	r.edit(r.a, 50)
	r.sync()
	r.hasVersion(50, r.a, r.b, c)
	assert.Empty(t, r.registration(c).Conflicts)
}

func (r *rig) domrename(h *Host, to string) {
	r.t.Helper()
	doc := []byte(hostFile(h, vm1Definition))
	require.NoError(r.t, h.Virt.UndefineStopped(ctx, "vm1"))
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte(">vm1<"), []byte(">"+to+"<"), 1))
	require.NoError(r.t, err)
}

func TestRegisteredRename(t *testing.T) {
	suite.Ordinary(t)
	for name, c := range map[string]struct {
		prepare func(r *rig)
		want    string
	}{
		"stopped": {func(*rig) {}, "new"},
		"running": {func(r *rig) { r.startOn(r.b) }, "vm1"},
		"saved":   {func(r *rig) { r.startOn(r.b); r.saveVM1(r.b) }, "vm1"},
	} {
		t.Run(name, func(t *testing.T) {
			r, third := registeredRig(t)
			c.prepare(r)
			r.domrename(r.a, "new")
			r.sync()
			for _, h := range []*Host{r.a, r.b, third} {
				assert.Equal(t, c.want, nameOf(h, UUID(1)), h.Name)
				assert.Empty(t, problemsOf(h))
			}
			assert.Equal(t, c.want == "vm1", strings.Contains(keptOn(r.a), ">new<"))
		})
	}
}

func TestRegisteredRenameToATakenName(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	define(t, r.b, "new", 7)
	r.domrename(r.a, "new")
	r.sync()
	assert.Equal(t, "vm1", nameOf(r.b, UUID(1)), "it is not undefined")
	require.ErrorContains(t, r.b.Virt.Start(ctx, "vm1"), "has its name on kvm-b; rename one of them")
	require.NoError(t, r.b.Virt.UndefineStopped(ctx, "new"))
	r.until("kvm-b follows", func() bool { return nameOf(r.b, UUID(1)) == "new" })
	require.NoError(t, r.b.Virt.Start(ctx, "new"))
}

func TestRecordRemoved(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.sync()
	_, err := r.a.Run("lvremove", "-f", vm1Record)
	require.NoError(t, err)
	r.sync()
	r.hasVersion(50, r.a, r.b, c)
	r.startOn(c)
	assert.Equal(t, "first", hostFile(c, vm1TPM), "no host is known to have the newest copy, so all keep theirs")
}

func TestRecordVGRemoved(t *testing.T) {
	suite.Ordinary(t)
	r, c := registeredRig(t)
	r.sync()
	for _, h := range r.c.Hosts {
		h.StopDaemon()
		r.putFile(h, vm1Note, strings.Replace(hostFile(h, vm1Note), "vg_san", "vg_retired", 1))
	}
	_, err := r.a.Run("lvremove", "-f", "vg_san/"+model.RecordLV(UUID(1)))
	require.NoError(t, err)
	r.a.StartDaemon()
	r.b.StartDaemon()
	r.sync()
	assert.Contains(t, problemsOf(r.a), "volume group vg_retired, which was not found")
	require.ErrorContains(t, r.a.Virt.Start(ctx, "vm1"), "run 'virtlvm guest unregister'")

	v := r.mustAsk(r.a, api.KindGuestUnregister, vm1Args).end()
	assert.Contains(t, v.Reason, "is no longer registered")
	assert.Contains(t, v.Reason, "kvm-c may still consider it registered")
	c.StartDaemon()
	r.sync()
	for _, h := range []*Host{r.a, r.b, c} {
		assert.Empty(t, problemsOf(h))
		r.startOn(h)
		require.NoError(t, h.Virt.Destroy(ctx, "vm1"))
	}
}

func TestUnreachableRecordIsNotAbandoned(t *testing.T) {
	suite.Ordinary(t)
	r, _ := registeredRig(t)
	r.sync()
	err := r.a.Node().Registry.Abandon(ctx, UUID(1), "vg_san")
	require.ErrorContains(t, err, "which kvm-b can access")
	assert.NotEmpty(t, hostFile(r.a, vm1Note))
}
