package platform

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// processor parses domain capabilities with a host model, its additional features, and the usable models.
func processor(t *testing.T, vendor, model, features, models string) Host {
	t.Helper()
	each := func(words, element string) string { return regexp.MustCompile(`\S+`).ReplaceAllString(words, element) }
	h, err := Parse("<capabilities/>", fmt.Sprintf(`<domainCapabilities><domain>kvm</domain><cpu>
<mode name='host-model' supported='yes'><model fallback='forbid'>%s</model><vendor>%s</vendor>%s</mode>
<mode name='custom' supported='yes'><model usable='no'>GraniteRapids</model><model usable='yes' deprecated='yes'>qemu64</model>%s</mode>
</cpu></domainCapabilities>`, model, vendor, each(features, "<feature policy='require' name='$0'/>"), each(models, "<model usable='yes'>$0</model>")))
	require.NoError(t, err)
	return h
}

func TestGuestCPU(t *testing.T) {
	const common = "Nehalem Westmere SandyBridge SandyBridge-IBRS Haswell-noTSX Haswell-noTSX-IBRS Skylake-Client-noTSX-IBRS Skylake-Server-noTSX-IBRS "
	icelake := processor(t, "Intel", "Icelake-Server", "ss vmx pdcm md-clear stibp ssbd flush-l1d arch-capabilities invtsc vmx-ept",
		common+"Skylake-Server-v5 Cascadelake-Server-noTSX Cascadelake-Server-v5 Icelake-Server-noTSX Icelake-Server-v2 Icelake-Server-v6")
	skylake := processor(t, "Intel", "Skylake-Server-IBRS", "ss vmx pdcm md-clear stibp ssbd arch-capabilities", common+"Skylake-Server Skylake-Server-IBRS") // libvirt 9
	genoa := processor(t, "AMD", "EPYC-Genoa", "stibp ssbd virt-ssbd arch-capabilities lbrv vgif rdctl-no",
		common+"Skylake-Server-v5 Icelake-Server-v2 EPYC EPYC-IBPB EPYC-Rome EPYC-Rome-v4 EPYC-Milan-v2 EPYC-Genoa EPYC-Genoa-v1")
	genoa.Features = []string{"amd-ssbd", "svm"} // part of its model
	rome := processor(t, "AMD", "EPYC-Rome", "stibp ssbd amd-ssbd virt-ssbd arch-capabilities", "Nehalem Westmere SandyBridge EPYC EPYC-IBPB EPYC-Rome Dhyana")

	const off = " disable:[hle mpx rtm svm vmx]"
	for _, tt := range []struct {
		hosts         []Host
		request, want string
	}{
		{[]Host{icelake}, "", "Icelake-Server-v6" + off + " optional:[flush-l1d md-clear ssbd stibp]"},
		{[]Host{icelake, skylake}, "", "Skylake-Server-noTSX-IBRS" + off + " optional:[md-clear ssbd stibp]"},
		{[]Host{genoa}, "", "EPYC-Genoa-v1" + off + " optional:[amd-ssbd ssbd stibp virt-ssbd]"},
		{[]Host{genoa, rome}, "", "EPYC-Rome" + off + " optional:[amd-ssbd ssbd stibp virt-ssbd]"},
		{[]Host{genoa, icelake}, "", "Icelake-Server-v2" + off + " optional:[ssbd stibp]"},
		{[]Host{rome, skylake}, "", "SandyBridge" + off + " optional:[ssbd stibp]"},
		{[]Host{rome, processor(t, "Intel", "Conroe", "", "")}, "", "qemu64" + off},
		{[]Host{skylake}, "Westmere,+vmx,-stibp", "Westmere disable:[stibp svm] optional:[md-clear ssbd] require:[vmx]"},
		{[]Host{genoa}, "host-passthrough,+svm", "host-passthrough disable:[vmx] require:[svm]"},
	} {
		cpu, err := GuestCPU(tt.hosts, tt.request)
		require.NoError(t, err, tt.want)
		got, byPolicy := cpu.Mode, map[string][]string{}
		if cpu.Model != nil {
			got = cpu.Model.Value
			assert.Equal(t, "none", cpu.Check, "a withdrawn feature must not prevent a start")
		}
		for _, f := range cpu.Features {
			byPolicy[f.Policy] = append(byPolicy[f.Policy], f.Name)
		}
		for _, policy := range slices.Sorted(maps.Keys(byPolicy)) {
			got += fmt.Sprint(" ", policy, ":", byPolicy[policy])
		}
		assert.Equal(t, tt.want, got)
	}
	for request, want := range map[string]string{
		"EPYC": "best common one is Icelake-Server-v2", "+vmx": `feature "vmx"`, "-typo": `feature "typo"`, "+": `feature ""`, "Nehalem,ssbd": "invalid", "+ssbd,-ssbd": "invalid",
	} {
		_, err := GuestCPU([]Host{genoa, icelake}, request)
		assert.ErrorContains(t, err, want)
	}
}
