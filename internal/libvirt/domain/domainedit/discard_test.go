package domainedit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/libvirt/platform"
)

const discarding = `<domain><os><type machine="pc-q35-10.0"/></os><devices>` +
	`<disk><driver type="qcow2" discard="unmap" discard_no_unref="on"/><target dev="vda"/></disk>` +
	`<disk><driver type="qcow2" discard="unmap"/><target dev="vdb"/></disk>` +
	`<disk><driver type="raw" discard="unmap"/><target dev="vdc"/></disk>` +
	`<disk><driver type="qcow2" discard="unmap"/><target dev="vdd"/><readonly/></disk>` +
	`<disk><driver type="qcow2" discard="ignore"/><target dev="vde"/></disk></devices></domain>`

func TestRiskyDiscards(t *testing.T) {
	const snapshot = `<domainsnapshot><disks><disk name="vda"/></disks>X</domainsnapshot>`
	withoutNoUnref := strings.Replace(discarding, ` discard_no_unref="on"`, "", 1)
	for risk, want := range map[platform.DiscardRisk]struct {
		targets []string
		safe    string
	}{
		platform.NoRisk:      {nil, discarding},
		platform.NoUnrefRisk: {[]string{"vda"}, withoutNoUnref},
		platform.UnmapRisk:   {[]string{"vda", "vdb"}, strings.Replace(withoutNoUnref, ` discard="unmap"`, "", 2)},
	} {
		for _, outer := range []string{"X", "<domstatus>X</domstatus>", snapshot} {
			doc := []byte(strings.Replace(outer, "X", discarding, 1))
			targets, err := RiskyDiscards(doc, risk)
			require.NoError(t, err)
			assert.Equal(t, want.targets, targets)
			safe, err := WithSafeDiscards(doc, risk)
			require.NoError(t, err)
			assert.Equal(t, strings.Replace(outer, "X", want.safe, 1), string(safe))
		}
	}
}

func TestTuningFollowsTheRisk(t *testing.T) {
	const bare = `<domain><os><type machine="pc-q35-10.0"/></os><devices>` +
		`<disk><driver type="qcow2" cache="none" io="native"/><target dev="vda"/></disk>` +
		`<disk><driver type="raw" cache="none" io="native"/><target dev="vdb"/></disk></devices></domain>`
	for risk, want := range map[platform.DiscardRisk][]string{
		platform.NoRisk:      {"discard", "discard without fragmentation"},
		platform.NoUnrefRisk: {"discard"},
		platform.UnmapRisk:   nil,
	} {
		_, added, err := Tuned([]byte(bare), Tuning{Caches: map[string]int64{"vda": 0, "vdb": 0}, PossibleRisk: risk})
		require.NoError(t, err)
		assert.Equal(t, want, added["vda"])
		assert.Equal(t, []string{"discard"}, added["vdb"])
	}
}
