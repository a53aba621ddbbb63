package platform

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	capabilities = `<capabilities><host><cpu><arch>x86_64</arch></cpu></host>
<guest><arch name='i686'><machine>isapc</machine><domain type='kvm'/></arch></guest>
<guest><arch name='x86_64'><machine canonical='pc-q35-10.0'>q35</machine><machine>pc-q35-7.2</machine><domain type='qemu'/><domain type='kvm'/></arch></guest>
</capabilities>`
	domainCapabilities = `<domainCapabilities><domain>kvm</domain><vcpu max='255'/>
<os><enum name='firmware'><value>efi</value></enum></os>
<cpu><mode name='host-model'><model fallback='forbid'>EPYC</model><vendor>AMD</vendor><feature policy='disable' name='svm'/></mode>
<mode name='custom'><model usable='yes'>Nehalem</model><model usable='no'>Westmere</model></mode></cpu>
<devices><tpm><enum name='backendModel'><value>passthrough</value></enum></tpm></devices></domainCapabilities>`
)

func TestCommonPlatform(t *testing.T) {
	h, err := Parse(capabilities, domainCapabilities)
	require.NoError(t, err)
	assert.Regexp(t, `(?s)<model>EPYC</model>.*AMD.*policy="disable" name="svm"`, h.CPU)
	assert.Equal(t, Host{
		Type: "kvm", Machines: map[string]string{"q35": "pc-q35-10.0", "pc-q35-10.0": "pc-q35-10.0", "pc-q35-7.2": "pc-q35-7.2"},
		CPU: h.CPU, Models: []string{"Nehalem"}, MaxCPUs: 255, UEFI: true,
	}, h)

	old := Host{Machines: map[string]string{"q35": "pc-q35-7.2", "pc-q35-7.2": "pc-q35-7.2"}, Models: []string{"Westmere", "Nehalem"}}
	assert.Equal(t, "pc-q35-10.0", Machine([]Host{h, h}, Q35))
	assert.Equal(t, "pc-q35-7.2", Machine([]Host{h, old}, Q35))
	assert.Empty(t, Machine([]Host{h, old}, I440FX))
	assert.Equal(t, "Nehalem", BestModel([]Host{old, h}))

	require.NoError(t, CheckArch(capabilities))
	err = CheckArch(strings.Replace(capabilities, "<arch>x86_64", "<arch>aarch64", 1))
	require.ErrorContains(t, err, "its architecture is aarch64")
}
