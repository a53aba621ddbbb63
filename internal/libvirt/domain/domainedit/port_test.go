package domainedit

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const foreignGuest = `<domain><os><type machine="pc-q35-noble">hvm</type>` +
	`<loader readonly="yes" secure="yes" type="pflash">/code.fd</loader><nvram template="/vars.fd">/own.fd</nvram></os>` +
	`<devices><emulator>/qemu</emulator><graphics type="spice" passwd="x"/><audio id="1" type="spice"/>` +
	`<channel type="spicevmc"/><redirdev type="spicevmc"/><video><model type="qxl" ram="1" primary="yes"/></video>` +
	`</devices><seclabel model="apparmor"/><seclabel model="dac"/></domain>`

func ported(t *testing.T, to Destination) (string, []string) {
	t.Helper()
	p, changes, err := PlanPort([]byte(foreignGuest), to)
	require.NoError(t, err)
	doc, err := p.Apply([]byte(foreignGuest))
	require.NoError(t, err)
	return string(doc), changes
}

func TestPortReplacesWhatTheHostLacks(t *testing.T) {
	doc, changes := ported(t, Destination{
		Machine: func(string) string { return "pc-q35-rhel9.4.0" }, Exists: func(string) bool { return false },
		Graphics: []string{"vnc"}, Video: []string{"vga"}, Security: []string{"selinux", "dac"},
	})
	assert.Equal(t, `<domain><os firmware="efi"><type machine="pc-q35-rhel9.4.0">hvm</type>`+
		`<loader secure="yes"/><nvram>/own.fd</nvram><firmware><feature enabled="yes" name="secure-boot"/></firmware></os>`+
		`<devices><audio id="1" type="none"/><video><model primary="yes" type="vga"/></video>`+
		`<graphics type="vnc"><listen type="socket"/></graphics></devices><seclabel model="dac"/></domain>`, doc)
	assert.Len(t, changes, 5)
}

func TestPortKeepsWhatIsPresentOrUnknown(t *testing.T) {
	doc, changes := ported(t, Destination{
		Machine: func(string) string { return "" }, Exists: func(string) bool { return true }, Graphics: []string{"spice"},
	})
	assert.Equal(t, foreignGuest, doc)
	assert.Empty(t, changes)
}
