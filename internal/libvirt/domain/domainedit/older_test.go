package domainedit

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestForLibvirt(t *testing.T) {
	const (
		debian12, debian13 = 9_000_000, 11_003_000

		files    = `<loader readonly="yes" type="pflash">/code.fd</loader><nvram template="/vars.fd">/vm1.fd</nvram>`
		features = `<firmware><feature enabled="yes" name="secure-boot"/></firmware>`
		selected = `<os firmware="efi">` + features + files + `</os>`
		request  = `<os firmware="efi">` + features + `<loader secure="yes"/></os>`
		implicit = `<devices><watchdog model="itco" action="reset"/></devices>`
		chosen   = `<devices><watchdog model="itco" action="pause"/></devices>`
		other    = `<watchdog model="i6300esb" action="pause"/>`
		both     = `<devices>` + other + `<watchdog model="itco" action="pause"/></devices>`
	)
	for name, c := range map[string]struct {
		version  uint64
		from, to string
	}{
		"selected firmware":   {debian12, selected, "<os>" + files + "</os>"},
		"requested firmware":  {debian12, request, request},
		"implicit watchdog":   {debian12, implicit, "<devices/>"},
		"chosen action":       {debian12, chosen, chosen},
		"beside another":      {debian12, both, "<devices>" + other + "</devices>"},
		"a libvirt with both": {debian13, selected + implicit, selected + implicit},
	} {
		got, err := ForLibvirt("<domain>"+c.from+"</domain>", c.version)
		require.NoError(t, err, name)
		assert.Equal(t, "<domain>"+c.to+"</domain>", got, name)
	}
}
