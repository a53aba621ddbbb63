package guest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const vm1Vars = gueststate.LibvirtDir + "/qemu/nvram/vm1_VARS.fd"

// defineUEFI defines vm1 with a UUID, a loader, NVRAM and a TPM.
func defineUEFI(r *rig.Rig, h *cluster.Host, uuid int, loader, vars string) {
	r.T.Helper()
	for _, h := range r.Cluster.Hosts {
		r.PutFile(h, "/fw/"+loader, loader)
		r.PutFile(h, "/usr/bin/swtpm", "")
	}
	doc := bytes.Replace(cluster.XML("vm1", cluster.UUID(uuid), cluster.Disk{Path: "vm1"}), []byte("</os>"),
		fmt.Appendf(nil, "<loader readonly='yes' type='pflash'>/fw/%s</loader><nvram>%s</nvram></os>", loader, vars), 1)
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte("</devices>"), []byte(rig.EmulatedTPM("")+"</devices>"), 1))
	require.NoError(r.T, err)
}

// uefiRig is a NewRegistered in which vm1 also has the NVRAM "keys".
func uefiRig(t *testing.T) (r *rig.Rig, c *cluster.Host) {
	t.Helper()
	r = rig.New(t, "kvm-c")
	c = r.Cluster.Hosts["kvm-c"]
	r.RemoveDefinition(r.B)
	r.RemoveDefinition(c)
	defineUEFI(r, r.A, 1, "2M", vm1Vars)
	r.PutFile(r.A, vm1Vars, "keys")
	r.PutFile(r.A, rig.VM1TPM, "first")
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	r.Sync()
	require.Equal(t, "keys", cluster.HostFile(c, vm1Vars))
	return r, c
}

func TestStateEndsWithTheRegistration(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	c.StopDaemon()
	r.SucceedsOn(r.A, api.KindGuestUnregister, rig.VM1Args)
	c.StartDaemon()
	r.Sync()
	for _, h := range []*cluster.Host{r.B, c} {
		assert.False(t, r.IsDefined(h), h.Name)
		left, _ := filepath.Glob(h.Dir + vm1Vars + "*")
		assert.Empty(t, left)
		assert.Empty(t, cluster.HostFile(h, rig.VM1TPM))
	}
	assert.Equal(t, "keys", cluster.HostFile(r.A, vm1Vars))
}

func TestStateDoesNotPassToANamesake(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	c.StopDaemon()
	r.SucceedsOn(r.A, api.KindGuestUnregister, rig.VM1Args)
	r.RemoveDefinition(r.A)
	require.NoError(t, os.Remove(r.A.Dir+vm1Vars))
	r.PutFile(r.B, vm1Vars, "left by an earlier release")
	defineUEFI(r, r.A, 2, "2M", vm1Vars)
	r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	c.StartDaemon()
	r.Sync()
	for _, h := range []*cluster.Host{r.A, r.B, c} {
		assert.Equal(t, "vm1", rig.NameOf(h, cluster.UUID(2)), h.Name)
		assert.Empty(t, cluster.HostFile(h, vm1Vars), h.Name)
		assert.Empty(t, rig.ProblemsOf(h))
	}
	assert.Equal(t, "left by an earlier release", cluster.HostFile(r.B, vm1Vars+".replaced-conflict.1"))
}

func TestNVRAMBelongsToOneFirmware(t *testing.T) {
	suite.Ordinary(t)
	for _, running := range []bool{false, true} {
		for _, vars := range []string{vm1Vars, vm1Vars + ".4M"} {
			t.Run(fmt.Sprint(running, filepath.Base(vars)), func(t *testing.T) {
				r, c := uefiRig(t)
				if running {
					r.StartOn(r.B)
				}
				defineUEFI(r, r.A, 1, "4M", vars)
				r.Sync()
				if running {
					assert.Equal(t, "keys", cluster.HostFile(r.B, vm1Vars))
					require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
				}
				r.StartOn(c)
				assert.NoFileExists(t, c.Dir+vars)
				assert.Equal(t, "first", cluster.HostFile(c, rig.VM1TPM))
				r.PutFile(c, vars, "new keys")
				require.NoError(t, c.Virt.Shutdown(ctx, "vm1"))
				r.Sync()
				assert.Equal(t, "new keys", cluster.HostFile(r.B, vars))

				defineUEFI(r, r.A, 1, "2M", vm1Vars)
				r.Sync()
				r.StartOn(r.B)
				assert.Equal(t, "keys", cluster.HostFile(r.B, vm1Vars), "undoing the edit brings the variables back")
			})
		}
	}
}

func TestConvertedNVRAMIsAnEdit(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	r.PutFile(r.A, vm1Vars+".4M", "converted")
	defineUEFI(r, r.A, 1, "4M", vm1Vars+".4M")
	r.PutFile(r.B, vm1Vars+".4M", "of another guest")
	r.Sync()
	for _, h := range []*cluster.Host{r.A, r.B, c} {
		assert.Equal(t, "converted", cluster.HostFile(h, vm1Vars+".4M"), h.Name)
	}
}

// libvirt copies the template after the prepare hook.
func TestNVRAMResetByLibvirt(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	r.StartOn(r.B)
	r.PutFile(r.B, vm1Vars, "template")
	r.Sync()
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
	r.Sync()
	r.StartOn(c)
	assert.Equal(t, "template", cluster.HostFile(c, vm1Vars))
}

func TestResetState(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	args := api.ResetStateArgs{Guest: "vm1", NVRAM: true}
	r.Rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1"}, "--nvram, --tpm or both")
	r.StartOn(r.B)
	r.Rejects(api.KindGuestResetState, args, "it is running on kvm-b")
	saveVM1(r, r.B)
	r.Rejects(api.KindGuestResetState, args, "it has a managed-save image on kvm-b")
	resumeVM1(r, r.B)
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))

	c.StopDaemon()
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestResetState, args).End().Reason, "kvm-c was not reset")
	c.StartDaemon()
	r.StartOn(c)
	r.Sync()
	for _, h := range []*cluster.Host{r.A, r.B, c} {
		assert.NoFileExists(t, h.Dir+vm1Vars)
		assert.Equal(t, "first", cluster.HostFile(h, rig.VM1TPM))
	}
}

func TestResetStateOfAnUnregisteredGuest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true}, "it has no emulated TPM")
	r.Rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", NVRAM: true}, "it does not use UEFI")
	for _, h := range []*cluster.Host{r.A, r.B} {
		defineUEFI(r, h, 1, "2M", vm1Vars)
		r.PutFile(h, vm1Vars, "keys")
		r.PutFile(h, rig.VM1TPM, "first")
	}
	r.StartOn(r.B)
	r.B.StopDaemon()
	r.Rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true}, "held exclusively by kvm-b")
	r.B.StartDaemon()
	require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
	r.SucceedsOn(r.A, api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true})
	for _, h := range []*cluster.Host{r.A, r.B} {
		assert.Equal(t, "keys", cluster.HostFile(h, vm1Vars))
		assert.NoFileExists(t, h.Dir+rig.VM1TPM)
	}
}

func TestStateThatCannotBeInstalled(t *testing.T) {
	suite.Ordinary(t)
	for want, obstruct := range map[string]func(r *rig.Rig){
		"guest other uses that path": func(r *rig.Rig) { cluster.Define(r.T, r.B, "other", 7, cluster.Disk{Path: vm1Vars}) },
		"not a directory": func(r *rig.Rig) {
			require.NoError(r.T, os.RemoveAll(r.B.Dir+filepath.Dir(vm1Vars)))
			r.PutFile(r.B, filepath.Dir(vm1Vars), "")
		},
	} {
		t.Run(want, func(t *testing.T) {
			r, _ := uefiRig(t)
			r.SetMemory(r.B, 100)
			obstruct(r)
			r.Rejects(api.KindHAEnable, api.HAArgs{Guest: "vm1"}, "kvm-b could not install its state")
			r.Rejects(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"}, want)
			r.SucceedsOn(r.A, api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{"kvm-a", "kvm-c"}})
		})
	}
}
