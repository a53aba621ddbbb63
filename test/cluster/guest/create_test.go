package guest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

// otherPlatform changes what a host offers.
type otherPlatform struct {
	deps.Virt
	change   func(*platform.Host)
	networks []string
}

func (o otherPlatform) Platform(ctx context.Context) (platform.Host, error) {
	h, err := o.Virt.Platform(ctx)
	o.change(&h)
	return h, err
}

func (o otherPlatform) Provides(ctx context.Context, needs platform.Virtual) error {
	h, err := o.Platform(ctx)
	if needs.Type == "kvm" && h.Type != "kvm" {
		return api.NewError(api.KindInternal, "the accel 'kvm' is not supported")
	}
	return err
}

func (o otherPlatform) ActiveNetworks(context.Context) ([]string, error) { return o.networks, nil }

func setPlatform(r *rig.Rig, of *cluster.Host, change func(*platform.Host), networks ...string) {
	r.Adapt = func(h *cluster.Host, d *deps.Deps) {
		if of == nil || h == of {
			d.Virt = otherPlatform{d.Virt, change, networks}
		}
	}
}

// created checks that a new guest exists completely, with the given volumes, or that nothing of it does.
func created(r *rig.Rig, want bool, guest string, volumes ...string) {
	r.T.Helper()
	r.B.Node().Registry.Rescan(ctx)
	require.NoError(r.T, r.B.Node().Registry.Refresh(ctx, guest))
	all, err := r.B.Engine().ManagedVolumes(ctx)
	require.NoError(r.T, err)
	assert.Equal(r.T, want, slices.ContainsFunc(all, func(v model.Volume) bool {
		return strings.HasPrefix(v.LV, model.RecordLV(""))
	}), "the record")
	for _, h := range r.Cluster.Hosts {
		assert.Equal(r.T, want, r.DefinitionOf(h, guest) != "", "the definition on %s", h.Name)
	}
	for _, name := range volumes {
		if require.Equal(r.T, want, r.Exists(name), name); want {
			assert.Contains(r.T, r.DefinitionOf(r.B, guest), "/dev/"+name)
			assert.NotContains(r.T, fmt.Sprint(r.Tags(name)), model.TagIncomplete)
		}
	}
	assert.Empty(r.T, r.A.Engine().Holding())
}

func TestGuestCreateFromEachSource(t *testing.T) {
	suite.Ordinary(t)
	file := t.TempDir() + "/disk.img"
	require.NoError(t, os.WriteFile(file, rig.PatternData, 0o600))
	for name, change := range map[string]func(*api.GuestCreateArgs){
		"linked":   func(*api.GuestCreateArgs) {},
		"template": func(a *api.GuestCreateArgs) { a.Linked = false },
		"file":     func(a *api.GuestCreateArgs) { a.Linked, a.Image, a.VG = false, file, "vg_san" },
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Images = &rig.RealImages{Rig: r}
			r.AddTemplate()
			r.Completes(api.KindGuestCreate, rig.CreateArgs(change, func(a *api.GuestCreateArgs) { a.Size = 1 << 30 }))
			created(r, true, "web", "vg_san/web-vda", "vg_san/web-vdb")
			assert.Subset(t, r.Tags("vg_san/web-vda"), []string{model.TagThin, model.TagSize + "1073741824"})
			if name != "linked" {
				rig.QEMUTool(t, "qemu-img", "compare", file, r.Data("vg_san/web-vda"))
			}
			assert.Contains(t, string(r.Content("vg_san/web-vdb")), rig.SSHKey)
			require.NoError(t, r.B.Virt.Start(ctx, "web"))
		})
	}
}

func TestGuestCreateCopiesTheInstallationMedium(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	iso := t.TempDir() + "/install.iso"
	require.NoError(t, os.WriteFile(iso, rig.PatternData, 0o600))
	r.Completes(api.KindGuestCreate, api.GuestCreateArgs{Name: "a <b> & c", CDROM: iso, VG: "vg_san"})
	medium := copies.DiskVolumeName("vg_san", "a <b> & c", "sda")
	created(r, true, "a <b> & c", medium)
	assert.Contains(t, r.Tags(medium), model.TagMedium)
	assert.True(t, bytes.Equal(rig.PatternData, r.Content(medium)))

	r.Completes(api.KindGuestCreate, api.GuestCreateArgs{Name: "second", CDROM: medium, VG: "vg_san"})
	assert.Contains(t, r.DefinitionOf(r.B, "second"), medium)
}

func TestGuestCreateFitsAllHosts(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	setPlatform(r, r.B, func(h *platform.Host) {
		h.QEMU, h.CPU, h.Machines = 7_002_000, "<cpu><model>EPYC</model></cpu>", map[string]string{
			"q35": "pc-q35-7.2", "pc-q35-7.2": "pc-q35-7.2",
		}
	}, "default", "other")
	r.Completes(api.KindGuestCreate, rig.CreateArgs())
	doc := r.DefinitionOf(r.B, "web")
	assert.Regexp(t, `(?s)machine=.pc-q35-7.2.*>Nehalem<.*network=.default`, doc)
	assert.NotContains(t, doc, "discard_no_unref")

	r.B.Release.Set(cluster.RefusedRelease)
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(func(a *api.GuestCreateArgs) { a.Name = "next" }), "upgrade virtlvm on kvm-b")
}

func TestNewGuestHardwareChoices(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	setPlatform(r, r.B, func(h *platform.Host) { h.Deprecated = []string{"pc-i440fx-10.0"} }, "default")
	chosen := rig.CreateArgs(func(a *api.GuestCreateArgs) { a.CPU, a.Machine = "host-model", "pc" })
	assert.Contains(t, r.Completes(api.KindGuestCreate, chosen), "pc-i440fx-10.0 is deprecated")
	assert.Regexp(t, `(?s)pc-i440fx-10.0.*host-model.*disable. name=.vmx`, r.DefinitionOf(r.B, "web"))
	assert.NotContains(t, r.DefinitionOf(r.B, "web"), "pcie-root")

	r.Images = &rig.RealImages{Rig: r}
	imported := rig.RawSource(t, "")
	imported.Name = "bios"
	assert.Contains(t, r.Completes(api.KindGuestImport, imported), "i440FX is deprecated")
	assert.Contains(t, r.DefinitionOf(r.B, "bios"), "pc-q35-10.0")
}

// strictComparison rejects every CPU, although guests start.
type strictComparison struct{ deps.Virt }

func (strictComparison) Provides(_ context.Context, needs platform.Virtual) error {
	if needs.CPU != "" {
		return api.NewError(api.KindInternal, "Host CPU does not provide required features: topoext")
	}
	return nil
}

func TestStartIsTriedIfEveryHostFailsOnlyTheCPUComparison(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	r.Completes(api.KindGuestCreate, rig.CreateArgs())
	created(r, true, "web")
	r.SetMemory(r.A, 1000)
	r.SetMemory(r.B, 500)
	for want, strict := range map[string][]*cluster.Host{"kvm-b": {r.A}, "kvm-a": {r.A, r.B}} {
		r.Adapt = func(h *cluster.Host, d *deps.Deps) {
			if slices.Contains(strict, h) {
				d.Virt = strictComparison{d.Virt}
			}
		}
		host, err := r.Kind(r.A, api.KindGuestStart).(command.Placer).Place(ctx, []byte(`{"guest":"web"}`))
		require.NoError(t, err)
		assert.Equal(t, want, host)
	}
}

func TestGuestCreateRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	r.DefineOn(r.B, cluster.XML("remote", cluster.UUID(2)))
	r.SetMemory(r.A, 10)
	r.SetMemory(r.B, 10)
	setPlatform(r, r.B, func(h *platform.Host) { h.UEFI, h.TPM = false, false }, "default", "only-b")
	nvram := r.A.Dir + "/var/lib/libvirt/qemu/nvram/web_VARS.fd"
	type args = api.GuestCreateArgs
	for message, change := range map[string]func(*args){
		"already exists on kvm-a":          func(a *args) { a.Name = "vm1" },
		"already exists on kvm-b":          func(a *args) { a.Name = "remote" },
		"invalid guest name":               func(a *args) { a.Name = "../x" },
		"cannot start under AppArmor":      func(a *args) { a.Name = "web [old]" },
		"the best common one is Nehalem":   func(a *args) { a.CPU = "EPYC" },
		"invalid machine type":             func(a *args) { a.Machine = "microvm" },
		"no pc-q35-3.0 machine type":       func(a *args) { a.Machine = "pc-q35-3.0" },
		"cannot be smaller than":           func(a *args) { a.Size = rig.Size / 2 },
		"invalid disk size":                func(a *args) { a.Size = 20 },
		"invalid memory size":              func(a *args) { a.Memory = -1 },
		"with 1000 CPUs":                   func(a *args) { a.CPUs = 1000 },
		`is named "lan"`:                   func(a *args) { a.Networks = []string{"lan"} },
		"only-b is not active on kvm-a":    func(a *args) { a.Networks = []string{"only-b"} },
		"kvm-b has no UEFI":                func(a *args) { a.UEFI = true },
		"kvm-b cannot emulate a TPM":       func(a *args) { a.TPM = true },
		"not enough memory":                func(a *args) { a.Start = true },
		"is not a template":                func(a *args) { a.Image = "vg_san/vm1" },
		"--linked requires a template":     func(a *args) { a.Image = "/srv/a.img" },
		"specify it with --cdrom":          func(a *args) { a.Image, a.Linked = "/srv/a.iso", false },
		"several volume groups":            func(a *args) { a.Image, a.Linked = "/srv/a.img", false },
		"is not a public key":              func(a *args) { a.SSHKeys = []string{"ssh-rsa x"} },
		"because it is not journalled":     func(a *args) { a.UserData = api.Redacted },
		"free":                             func(a *args) { a.Size = 1 << 58 },
		"specify the content of the disk ": func(a *args) { a.Image = "" },
	} {
		r.Rejects(api.KindGuestCreate, rig.CreateArgs(change), message)
	}
	setPlatform(r, nil, func(*platform.Host) {}, "lan", "wan")
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(), "several networks (lan, wan)")
	r.Adapt = nil
	require.NoError(t, os.MkdirAll(filepath.Dir(nvram), 0o700))
	require.NoError(t, os.WriteFile(nvram, nil, 0o600))
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(func(a *args) { a.UEFI = true }), "web_VARS.fd already exists")
	created(r, false, "web", "vg_san/web-vda")
	r.B.StopDaemon()
	r.Rejects(api.KindGuestCreate, rig.CreateArgs(), "cannot determine whether another host")
}

func TestGuestCreateRollsBack(t *testing.T) {
	suite.Ordinary(t)
	for message, disturb := range map[string]func(*rig.Rig, *rig.Work){
		"cancelled":               func(_ *rig.Rig, w *rig.Work) { w.Cancel("test") },
		"already exists on kvm-b": func(r *rig.Rig, _ *rig.Work) { r.DefineOn(r.B, cluster.XML("web", cluster.UUID(2))) },
		"virtlvm-record-": func(r *rig.Rig, _ *rig.Work) {
			cluster.AddFault(r.T, r.Cluster, san.Fault{Kind: san.FaultExit, Host: "kvm-a", Tool: "lvchange", Match: model.TagRegistered})
		},
	} {
		t.Run(message, func(t *testing.T) {
			r := rig.New(t)
			r.Images = &rig.RealImages{Rig: r}
			r.AddTemplate()
			w := r.MustAsk(r.A, api.KindGuestCreate, rig.CreateArgs(func(a *api.GuestCreateArgs) { a.Linked = false }))
			w.Begun = true
			require.NoError(t, r.Kind(r.A, w.Kind).Start(ctx, w.Command))
			disturb(r, w)
			assert.Contains(t, w.End().Reason, message)
			_ = r.B.Virt.UndefineStopped(ctx, "web") // the namesake, if any
			created(r, false, "web", "vg_san/web-vda", "vg_san/web-vdb")
		})
	}
}

func TestGuestCreateIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, (*rig.Rig).AddTemplate, func(_ *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestCreate, rig.CreateArgs()).End()
		created(r, v.Outcome == command.Done || r.Kill.Hit == "", "web", "vg_san/web-vda", "vg_san/web-vdb")
	})
}

func TestCloneGetsANewInstanceID(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	r.AddTemplate()
	r.Completes(api.KindGuestCreate, rig.CreateArgs())
	original := r.Content("vg_san/web-vdb")
	w := r.MustAsk(r.A, api.KindGuestClone, api.CloneArgs{Guest: "web", Name: "Web 2", Linked: true, Thin: true})
	require.Contains(t, w.End().Reason, "new instance ID")
	var result api.CloneResult
	require.NoError(t, json.Unmarshal(w.Result, &result))
	copied := string(r.Content(result.Disks[1].To))
	assert.True(t, strings.Contains(copied, fmt.Sprintf("instance-id: %q\nlocal-hostname: \"web-2\"", result.UUID)) &&
		strings.Contains(copied, rig.SSHKey))
	assert.True(t, bytes.Equal(original, r.Content("vg_san/web-vdb")))
}

// The command is submitted on one host, runs on the other, and is followed by ha.enable and guest.start.
func TestUserDataReachesOnlyTheSeed(t *testing.T) {
	suite.Ordinary(t)
	synctest.Test(t, func(t *testing.T) {
		const password = "correct-horse"
		r := rig.New(t)
		r.AddTemplate()
		var m *rig.Manager
		for _, h := range []*cluster.Host{r.B, r.A} {
			r.SetMemory(h, 1000)
			m = r.ManageOn(h, h.Daemon().Peers(), time.After)
			defer m.End()
		}
		request := func(userData string) api.CommandRequest {
			doc, err := json.Marshal(rig.CreateArgs(func(a *api.GuestCreateArgs) { a.UserData, a.HA, a.Start = userData, true, true }))
			require.NoError(t, err)
			return api.CommandRequest{Kind: api.KindGuestCreate, Args: doc, Executor: "kvm-b", IdempotencyKey: fmt.Sprint(len(userData))}
		}
		_, err := m.Request(ctx, request("#cloud-config\n- "+password), "operator uid 0")
		require.ErrorContains(t, err, "invalid user-data")
		valid := request("#cloud-config\npassword: " + password)
		plan, err := m.Preview(command.AsDaemon(ctx), valid)
		require.NoError(t, err)
		assert.Contains(t, plan.Definition, "<name>web</name>")
		c, err := m.Request(ctx, valid, "operator uid 0")
		require.NoError(t, err)
		m.AwaitEnd(ctx, c.ID)
		c, err = m.View(ctx, c.ID, false)
		require.NoError(t, err)
		assert.Regexp(t, "was created and registered.*automatic restart is enabled.*was started on", c.Outcome, c.Error)
		assert.Contains(t, string(c.Args), api.Redacted)

		assert.True(t, bytes.Contains(r.Content("vg_san/web-vdb"), []byte(password)))
		for _, h := range r.Cluster.Hosts {
			assert.NotContains(t, h.Log.String(), password)
			require.NoError(t, filepath.WalkDir(h.Dir, func(path string, e os.DirEntry, err error) error {
				if err == nil && e.Type().IsRegular() {
					data, _ := os.ReadFile(path) // it may have been removed meanwhile
					assert.False(t, bytes.Contains(data, []byte(password)), path)
				}
				return nil
			}))
			all, err := h.Node().Commands().List(ctx, api.CommandFilter{Limit: 1000})
			require.NoError(t, err)
			text, err := json.Marshal(all)
			require.NoError(t, err)
			assert.NotContains(t, string(text), password)
		}
	})
}

func TestGuestCreateStartsWithoutKVM(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddTemplate()
	r.SetMemory(r.A, 100)
	setPlatform(r, nil, func(h *platform.Host) { h.Type = "qemu" }, "default")
	_, err := r.Ask(r.A, api.KindGuestCreate, rig.CreateArgs(func(a *api.GuestCreateArgs) { a.Start = true }))
	require.NoError(t, err)
}
