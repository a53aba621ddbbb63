//go:build e2e

package scenario

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionBootKeys(t *testing.T) { run(t, scenario{"update", updateBootKeys, true}) }

const (
	keysDir = "/root/keys"
	// What the serial console shows if the firmware has refused the loader, and if that has run and has not found GRUB.
	loaderRefused = "Access Denied"
	loaderRan     = "grubx64.efi"
)

// signLoaders makes the disks sb-test.img, whose loader is signed by a test certificate, and sb-debian.img with Debian's signed shim.
// In sb-entry.img, only a boot entry leads to that shim.
const signLoaders = `set -e; cd ` + keysDir + `
for deb in only/*.deb; do dpkg-deb -x $deb .; done
openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Windows UEFI CA 2023' -keyout test.key -out test.pem 2>/dev/null
mkdir -p test/EFI/BOOT debian/EFI/BOOT entry/EFI/debian
sbsign --key test.key --cert test.pem --output test/EFI/BOOT/BOOTX64.EFI usr/lib/shim/shimx64.efi 2>/dev/null
cp usr/lib/shim/shimx64.efi.signed debian/EFI/BOOT/BOOTX64.EFI
cp usr/lib/shim/shimx64.efi.signed entry/EFI/debian/shimx64.efi
for disk in test debian entry; do qemu-img convert -O raw fat:floppy:$disk sb-$disk.img; done
virt-fw-vars -l error -i /usr/share/OVMF/OVMF_VARS_4M.ms.fd -o entry.fd --append-boot-filepath /EFI/debian/shimx64.efi`

// installPackages installs packages of its Debian release on a host. It leaves those with the prefix "only:" in keysDir/only.
func (e *env) installPackages(h *cluster.Host, packages ...string) {
	suite := e.must(h, ". /etc/os-release && echo $VERSION_CODENAME")
	download := exec.CommandContext(e.ctx, "./debian-packages.sh", append([]string{suite}, packages...)...)
	download.Stdin = strings.NewReader(e.must(h, "cat /var/lib/dpkg/status") + "\n")
	download.Stderr = os.Stderr
	archive, err := download.Output()
	require.NoError(e, err)
	r, err := h.RunInput(e.ctx, "mkdir -p "+keysDir+" && cd "+keysDir+" && tar -x && dpkg -i ./*.deb", bytes.NewReader(archive))
	require.NoError(e, err)
	require.Zero(e, r.Exit, r.Output())
}

// importSecureBoot imports a guest with Secure Boot and the disk NAME.img, and returns the output.
func (e *env) importSecureBoot(name, nvram, options string) string {
	definition := fmt.Sprintf(`<domain type="kvm"><name>%[1]s</name><memory unit="M">192</memory>
		<os firmware="efi"><type machine="q35">hvm</type><loader secure="yes"/>%[2]s</os>
		<devices><disk><source file="%[1]s.img"/><target dev="vda"/></disk></devices></domain>`, name, nvram)
	return e.must(e.a, fmt.Sprintf("cd %s && echo '%s' >%s.xml && virtlvm guest import %[3]s.xml --vg vg_san %s 2>&1",
		keysDir, definition, name, options))
}

// bootsTo starts a guest on a host, and expects loaderRefused or loaderRan.
func (e *env) bootsTo(h *cluster.Host, guest, want string) {
	e.Helper()
	const log = "/run/e2e-console"
	e.must(h, "virsh -q start --paused "+guest+" && : >"+log+" && { cat $(virsh ttyconsole "+guest+") >"+log+" 2>&1 </dev/null & }")
	e.must(h, "virsh -q resume "+guest)
	e.until(h, "grep -qa -e '"+loaderRefused+"' -e "+loaderRan+" "+log)
	assert.Contains(e, e.must(h, "cat -v "+log), want)
	e.must(h, "virtlvm guest stop "+guest+" --force")
}

// updateBootKeys puts a test certificate in the place of Microsoft's for Windows, whose private key nobody here has.
func updateBootKeys(e *env) {
	const certificate = "/usr/lib/python3/dist-packages/virt/firmware/certs/WindowsUEFICA2023.pem"
	const finding = "virtlvm check | grep -c 'guest sb-test lacks'; true"
	defer e.removeGuests("sb-")
	for _, h := range e.hosts {
		defer e.must(h, "dpkg -P python3-virt-firmware sbsigntool 2>&1; rm -rf "+keysDir)
	}
	e.installPackages(e.a, "python3-virt-firmware", "sbsigntool", "only:shim-signed", "only:shim-unsigned")
	e.must(e.a, signLoaders)

	e.must(e.a, "dpkg -P python3-virt-firmware")
	assert.Contains(e, e.importSecureBoot("sb-test", "", "--plan"), "virt-fw-vars is not installed on kvm-a")
	e.importSecureBoot("sb-test", "", "")
	defer e.must(e.a, "virtlvm guest delete sb-test --yes")
	assert.Equal(e, "1", e.must(e.b, finding))
	e.bootsTo(e.a, "sb-test", loaderRefused)

	e.must(e.a, "dpkg -i "+keysDir+"/*.deb")
	e.installPackages(e.b, "python3-virt-firmware")
	for _, h := range e.hosts {
		e.must(h, "echo '"+e.must(e.a, "cat "+keysDir+"/test.pem")+"' >"+certificate)
	}
	const others = "virt-fw-vars -l error -p -i /var/lib/libvirt/qemu/nvram/sb-test_VARS.fd | grep -v '^db \\|^KEK '"
	before := e.must(e.a, others)
	result := e.must(e.b, "virtlvm guest set sb-test --update-boot-keys")
	assert.Equal(e, before, e.must(e.a, others))
	assert.Contains(e, e.must(e.a, "virtlvm guest set sb-test --update-boot-keys"), "nothing changed")
	assert.Equal(e, "0", e.must(e.a, finding))
	e.bootsTo(e.b, "sb-test", loaderRan)

	wayBack := regexp.MustCompile(`'ssh (\S+) (cp .*)'`).FindStringSubmatch(result)
	require.NotNil(e, wayBack, result)
	e.must(map[string]*cluster.Host{"kvm-a": e.a, "kvm-b": e.b}[wayBack[1]], wayBack[2])
	e.bootsTo(e.a, "sb-test", loaderRefused)

	e.importSecureBoot("sb-debian", "", "")
	defer e.must(e.a, "virtlvm guest delete sb-debian --yes")
	e.bootsTo(e.b, "sb-debian", loaderRan)

	assert.NotContains(e, e.importSecureBoot("sb-entry", "<nvram>entry.fd</nvram>", ""), "UEFI variables")
	defer e.must(e.a, "virtlvm guest delete sb-entry --yes")
	e.bootsTo(e.b, "sb-entry", loaderRan)

	e.must(e.a, "virtlvm guest create sb-windows --os windows --image "+keysDir+"/sb-test.img"+smallGuest)
	defer e.must(e.a, "virtlvm guest delete sb-windows --yes")
	for _, guest := range []string{"sb-debian", "sb-entry", "sb-windows"} {
		variables := e.must(e.b, "virt-fw-vars -l error -p -v -i /var/lib/libvirt/qemu/nvram/"+guest+"_VARS.fd")
		for _, name := range []string{"Microsoft Corporation KEK 2K CA 2023", "Windows UEFI CA 2023", "Microsoft UEFI CA 2023"} {
			assert.Contains(e, variables, "subject CN="+name, guest)
		}
	}
}
