package cluster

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
	"virtlvm/test/cluster/suite"
)

const vm1Vars = gueststate.LibvirtDir + "/qemu/nvram/vm1_VARS.fd"

// defineUEFI defines vm1 with a UUID, a loader, NVRAM and a TPM.
func (r *rig) defineUEFI(h *Host, uuid int, loader, vars string) {
	r.t.Helper()
	for _, h := range r.c.Hosts {
		r.putFile(h, "/fw/"+loader, loader)
		r.putFile(h, "/usr/bin/swtpm", "")
	}
	doc := bytes.Replace(XML("vm1", UUID(uuid), Disk{Path: "vm1"}), []byte("</os>"),
		fmt.Appendf(nil, "<loader readonly='yes' type='pflash'>/fw/%s</loader><nvram>%s</nvram></os>", loader, vars), 1)
	_, err := h.Virt.Define(ctx, bytes.Replace(doc, []byte("</devices>"), []byte(emulatedTPM("")+"</devices>"), 1))
	require.NoError(r.t, err)
}

// uefiRig is a registeredRig in which vm1 also has the NVRAM "keys".
func uefiRig(t *testing.T) (r *rig, c *Host) {
	t.Helper()
	r = newRig(t, "kvm-c")
	c = r.c.Hosts["kvm-c"]
	r.undefine(r.b)
	r.undefine(c)
	r.defineUEFI(r.a, 1, "2M", vm1Vars)
	r.putFile(r.a, vm1Vars, "keys")
	r.putFile(r.a, vm1TPM, "first")
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	r.sync()
	require.Equal(t, "keys", hostFile(c, vm1Vars))
	return r, c
}

func TestStateEndsWithTheRegistration(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	c.StopDaemon()
	r.succeedsOn(r.a, api.KindGuestUnregister, vm1Args)
	c.StartDaemon()
	r.sync()
	for _, h := range []*Host{r.b, c} {
		assert.False(t, r.isDefined(h), h.Name)
		left, _ := filepath.Glob(h.dir + vm1Vars + "*")
		assert.Empty(t, left)
		assert.Empty(t, hostFile(h, vm1TPM))
	}
	assert.Equal(t, "keys", hostFile(r.a, vm1Vars))
}

func TestStateDoesNotPassToANamesake(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	c.StopDaemon()
	r.succeedsOn(r.a, api.KindGuestUnregister, vm1Args)
	r.undefine(r.a)
	require.NoError(t, os.Remove(r.a.dir+vm1Vars))
	r.putFile(r.b, vm1Vars, "left by an earlier release")
	r.defineUEFI(r.a, 2, "2M", vm1Vars)
	r.succeedsOn(r.a, api.KindGuestRegister, vm1Args)
	c.StartDaemon()
	r.sync()
	for _, h := range []*Host{r.a, r.b, c} {
		assert.Equal(t, "vm1", nameOf(h, UUID(2)), h.Name)
		assert.Empty(t, hostFile(h, vm1Vars), h.Name)
		assert.Empty(t, problemsOf(h))
	}
	assert.Equal(t, "left by an earlier release", hostFile(r.b, vm1Vars+".replaced-conflict.1"))
}

func TestNVRAMBelongsToOneFirmware(t *testing.T) {
	suite.Ordinary(t)
	for _, running := range []bool{false, true} {
		for _, vars := range []string{vm1Vars, vm1Vars + ".4M"} {
			t.Run(fmt.Sprint(running, filepath.Base(vars)), func(t *testing.T) {
				r, c := uefiRig(t)
				if running {
					r.startOn(r.b)
				}
				r.defineUEFI(r.a, 1, "4M", vars)
				r.sync()
				if running {
					assert.Equal(t, "keys", hostFile(r.b, vm1Vars))
					require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
				}
				r.startOn(c)
				assert.NoFileExists(t, c.dir+vars)
				assert.Equal(t, "first", hostFile(c, vm1TPM))
				r.putFile(c, vars, "new keys")
				require.NoError(t, c.Virt.Shutdown(ctx, "vm1"))
				r.sync()
				assert.Equal(t, "new keys", hostFile(r.b, vars))

				r.defineUEFI(r.a, 1, "2M", vm1Vars)
				r.sync()
				r.startOn(r.b)
				assert.Equal(t, "keys", hostFile(r.b, vm1Vars), "undoing the edit brings the variables back")
			})
		}
	}
}

func TestConvertedNVRAMIsAnEdit(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	r.putFile(r.a, vm1Vars+".4M", "converted")
	r.defineUEFI(r.a, 1, "4M", vm1Vars+".4M")
	r.putFile(r.b, vm1Vars+".4M", "of another guest")
	r.sync()
	for _, h := range []*Host{r.a, r.b, c} {
		assert.Equal(t, "converted", hostFile(h, vm1Vars+".4M"), h.Name)
	}
}

// libvirt copies the template after the prepare hook.
func TestNVRAMResetByLibvirt(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	r.startOn(r.b)
	r.putFile(r.b, vm1Vars, "template")
	r.sync()
	require.NoError(t, r.b.Virt.Destroy(ctx, "vm1"))
	r.sync()
	r.startOn(c)
	assert.Equal(t, "template", hostFile(c, vm1Vars))
}

func TestResetState(t *testing.T) {
	suite.Ordinary(t)
	r, c := uefiRig(t)
	args := api.ResetStateArgs{Guest: "vm1", NVRAM: true}
	r.rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1"}, "--nvram, --tpm or both")
	r.startOn(r.b)
	r.rejects(api.KindGuestResetState, args, "it is running on kvm-b")
	r.saveVM1(r.b)
	r.rejects(api.KindGuestResetState, args, "it has a managed-save image on kvm-b")
	r.resumeVM1(r.b)
	require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))

	c.StopDaemon()
	assert.Contains(t, r.mustAsk(r.a, api.KindGuestResetState, args).end().Reason, "kvm-c was not reset")
	c.StartDaemon()
	r.startOn(c)
	r.sync()
	for _, h := range []*Host{r.a, r.b, c} {
		assert.NoFileExists(t, h.dir+vm1Vars)
		assert.Equal(t, "first", hostFile(h, vm1TPM))
	}
}

func TestResetStateOfAnUnregisteredGuest(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true}, "it has no emulated TPM")
	r.rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", NVRAM: true}, "it does not use UEFI")
	for _, h := range []*Host{r.a, r.b} {
		r.defineUEFI(h, 1, "2M", vm1Vars)
		r.putFile(h, vm1Vars, "keys")
		r.putFile(h, vm1TPM, "first")
	}
	r.startOn(r.b)
	r.b.StopDaemon()
	r.rejects(api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true}, "held exclusively by kvm-b")
	r.b.StartDaemon()
	require.NoError(t, r.b.Virt.Shutdown(ctx, "vm1"))
	r.succeedsOn(r.a, api.KindGuestResetState, api.ResetStateArgs{Guest: "vm1", TPM: true})
	for _, h := range []*Host{r.a, r.b} {
		assert.Equal(t, "keys", hostFile(h, vm1Vars))
		assert.NoFileExists(t, h.dir+vm1TPM)
	}
}

func TestStateThatCannotBeInstalled(t *testing.T) {
	suite.Ordinary(t)
	for want, obstruct := range map[string]func(r *rig){
		"guest other uses that path": func(r *rig) { define(r.t, r.b, "other", 7, Disk{Path: vm1Vars}) },
		"not a directory": func(r *rig) {
			require.NoError(r.t, os.RemoveAll(r.b.dir+filepath.Dir(vm1Vars)))
			r.putFile(r.b, filepath.Dir(vm1Vars), "")
		},
	} {
		t.Run(want, func(t *testing.T) {
			r, _ := uefiRig(t)
			r.setMemory(r.b, 100)
			obstruct(r)
			r.rejects(api.KindHAEnable, api.HAArgs{Guest: "vm1"}, "kvm-b could not install its state")
			r.rejects(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"}, want)
			r.succeedsOn(r.a, api.KindHAEnable, api.HAArgs{Guest: "vm1", Hosts: &[]string{"kvm-a", "kvm-c"}})
		})
	}
}
