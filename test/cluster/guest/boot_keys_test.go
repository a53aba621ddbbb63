package guest

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/guest/set"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// A variable store of these tests has a line NAME=VALUE for each variable.
var (
	storeHeader = "header=" + strings.Repeat("4", 72) + "\n"
	keysOf2011  = storeHeader + "Boot0001=debian\nKEK=Microsoft Corporation KEK CA 2011\ndb=Microsoft Windows Production PCA 2011\n"
	keysOf2023  = strings.NewReplacer("KEK CA 2011", "KEK CA 2011,Microsoft Corporation KEK 2K CA 2023",
		"PCA 2011", "PCA 2011,Windows UEFI CA 2023").Replace(keysOf2011)
	updateKeys = api.GuestSetArgs{Guest: "vm1", UpdateBootKeys: true}
)

// installVirtFirmware gives all hosts the certificates, and a virt-fw-vars whose output passes through a filter.
func installVirtFirmware(r *rig.Rig, filter *strings.Replacer) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(r.T, err)
	for _, name := range []string{"Microsoft Corporation KEK 2K CA 2023", "Windows UEFI CA 2023", "Microsoft UEFI CA 2023"} {
		certificate := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}}
		der, err := x509.CreateCertificate(nil, certificate, certificate, public, private)
		require.NoError(r.T, err)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		for _, h := range r.Cluster.Hosts {
			r.PutFile(h, "/usr/lib/python3/dist-packages/virt/firmware/certs/"+name+".pem", string(text))
		}
	}
	r.Adapt = func(_ *cluster.Host, d *deps.Deps) {
		others := d.Files.Exec
		d.Files.Exec = func(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
			if argv[0] != "virt-fw-vars" {
				return others(ctx, argv, stdout, stderr)
			}
			if argv[1] != "--help" {
				assert.NoError(r.T, virtFwVars(argv[2], argv[3], argv[4], argv[5:], filter))
			}
			return 0
		}
	}
}

func virtFwVars(input, mode, output string, additions []string, filter *strings.Replacer) error {
	store, err := os.ReadFile(input)
	if err != nil {
		return err
	}
	var lines string
	var variables []map[string]string
	for line := range strings.Lines(string(store)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		for addition := range slices.Chunk(additions, 3) {
			if addition[0] == "--add-"+strings.ToLower(name) {
				value += "," + strings.TrimSuffix(filepath.Base(addition[2]), ".pem")
			}
		}
		lines += name + "=" + value + "\n"
		variables = append(variables, map[string]string{"name": name, "data": hex.EncodeToString([]byte(value))})
	}
	if mode == "--output" {
		return os.WriteFile(output, []byte(filter.Replace(lines)), 0o600)
	}
	dump, err := json.Marshal(map[string]any{"variables": variables})
	if err != nil {
		return err
	}
	return os.WriteFile(output, dump, 0o600)
}

// withOldKeys gives vm1 on both hosts UEFI and a TPM, and the keys of 2011 from a run on kvm-b.
func withOldKeys(r *rig.Rig, isRegistered bool) {
	defineUEFI(r, r.A, 1, "4M", vm1Vars)
	defineUEFI(r, r.B, 1, "4M", vm1Vars)
	if isRegistered {
		r.SucceedsOn(r.A, api.KindGuestRegister, rig.VM1Args)
	}
	r.StartOn(r.B)
	r.PutFile(r.B, vm1Vars, keysOf2011)
	r.PutFile(r.B, rig.VM1TPM, "seed")
	require.NoError(r.T, r.B.Virt.Shutdown(ctx, "vm1"))
	r.Sync()
}

func outdatedKeys(r *rig.Rig, h *cluster.Host) string {
	return fmt.Sprint(set.OutdatedBootKeys(ctx, r.Deps(h.Daemon(), &rig.Killer{})))
}

func TestUpdateBootKeys(t *testing.T) {
	suite.Ordinary(t)
	for _, isRegistered := range []bool{true, false} {
		t.Run(fmt.Sprint("registered=", isRegistered), func(t *testing.T) {
			r := rig.New(t)
			withOldKeys(r, isRegistered)
			assert.Contains(t, outdatedKeys(r, r.B), "guest vm1 lacks")
			r.Rejects(api.KindGuestSet, updateKeys, "virt-fw-vars is not installed on kvm-a")

			installVirtFirmware(r, strings.NewReplacer("debian", "lost"))
			r.Rejects(api.KindGuestSet, updateKeys, `has not written the variable "Boot0001" correctly`)
			installVirtFirmware(r, strings.NewReplacer())
			assert.Contains(t, r.Completes(api.KindGuestSet, updateKeys), "to return to its previous UEFI variables")
			assert.Contains(t, r.Completes(api.KindGuestSet, updateKeys), "nothing changed")

			r.StartOn(r.B)
			assert.Equal(t, keysOf2023, cluster.HostFile(r.B, vm1Vars))
			assert.Equal(t, "seed", cluster.HostFile(r.B, rig.VM1TPM))
			assert.NotContains(t, outdatedKeys(r, r.B), "vm1")
			_, err := r.Ask(r.B, api.KindGuestSet, updateKeys)
			require.ErrorContains(t, err, "cannot change while it runs on kvm-b")
			require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
			r.Sync()

			if !isRegistered {
				r.StartOn(r.A)
				require.NoError(t, r.A.Virt.Shutdown(ctx, "vm1"))
			}
			r.PutFile(r.A, vm1Vars, keptVariables(r))
			r.StartOn(r.B)
			assert.Equal(t, keysOf2011, cluster.HostFile(r.B, vm1Vars))
		})
	}
}

// keptVariables returns the only copy of the keys of 2011 that a command has kept on kvm-a.
func keptVariables(r *rig.Rig) string {
	kept, err := filepath.Glob(r.A.Dir + vm1Vars + ".replaced-kvm-*")
	require.NoError(r.T, err)
	require.Len(r.T, kept, 1)
	return cluster.HostFile(r.A, strings.TrimPrefix(kept[0], r.A.Dir))
}

func TestUpdateBootKeysCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		withOldKeys(r, true)
		installVirtFirmware(r, strings.NewReplacer())
	}, func(t *testing.T, r *rig.Rig) {
		r.Completes(api.KindGuestSet, updateKeys)
		r.Kill.Arm(0, "", false)
		r.StartOn(r.B)
		assert.Equal(t, keysOf2023, cluster.HostFile(r.B, vm1Vars))
		assert.Equal(t, keysOf2011, keptVariables(r))
	})
}

func TestBootKeysRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	installVirtFirmware(r, strings.NewReplacer())
	r.Rejects(api.KindGuestSet, updateKeys, "it does not use UEFI")
	r.RemoveDefinition(r.B)
	defineUEFI(r, r.A, 1, "4M", vm1Vars)
	r.Rejects(api.KindGuestSet, updateKeys, "libvirt has yet to create its UEFI variables")
	r.PutFile(r.A, vm1Vars, "db=our own CA\n")
	r.Rejects(api.KindGuestSet, updateKeys, "it has none of Microsoft's certificates")
	assert.NotContains(t, outdatedKeys(r, r.A), "vm1")
	r.PutFile(r.A, vm1Vars, "QFI\xfb=\n"+keysOf2011)
	r.Rejects(api.KindGuestSet, updateKeys, "does not have the format that the definition states")
}

func TestImportedGuestGetsItsVariablesAndTheKeys(t *testing.T) {
	suite.Ordinary(t)
	r, dir := newImportRig(t), t.TempDir()
	template := strings.Replace(keysOf2011, "debian", "UiApp.", 1)
	r.PutFile(r.A, "/fw/vars", template)
	r.PutFile(r.A, "/usr/share/qemu/firmware/40-enrolled.json", `{"features": ["enrolled-keys"],
		"mapping": {"nvram-template": {"filename": "/fw/vars", "format": "raw"}},
		"targets": [{"architecture": "x86_64", "machines": ["pc-q35-*"]}]}`)
	rig.QEMUTool(t, "qemu-img", "create", dir+"/vm-9-disk-0", "1M")
	rig.WriteFiles(t, dir, map[string]string{
		"9.conf": "memory: 64\nbios: ovmf\nvirtio0: fast:vm-9-disk-0\nefidisk0: fast:9/vm-9-disk-1.qcow2,pre-enrolled-keys=1\n",
		"vars":   keysOf2011,
	})
	a := api.GuestImportArgs{Source: dir + "/9.conf", Name: "bare", VG: "vg_san"}
	notes := func() string {
		plan, _, err := planImport(r, a, true)
		require.NoError(t, err)
		return strings.Join(plan.Notes, "\n")
	}
	variablesOnB := func() string {
		r.Completes(api.KindGuestImport, a)
		r.Sync()
		return cluster.HostFile(r.B, gueststate.LibvirtDir+"/qemu/nvram/"+a.Name+"_VARS.fd")
	}
	assert.Regexp(t, `(?s)dropped the UEFI variables.*copy it to .*/vm-9-disk-1.qcow2.*virt-fw-vars is not installed on kvm-a`, notes())

	installVirtFirmware(r, strings.NewReplacer())
	assert.Equal(t, strings.Replace(keysOf2023, "debian", "UiApp.", 1), variablesOnB())

	a.Name = "whole"
	rig.QEMUTool(t, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", dir+"/vars", dir+"/vm-9-disk-1.qcow2")
	assert.NotRegexp(t, "UEFI variables|virt-fw-vars", notes())
	assert.Equal(t, keysOf2023, variablesOnB())
}
