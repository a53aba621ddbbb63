package objects

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestInstalledFilterEqualsItsStoredCopy(t *testing.T) {
	digestOf := func(text string) string {
		filter, err := ParseFilter(text)
		require.NoError(t, err)
		return filter.Digest
	}
	const installed = `<filter name='web' chain='ipv4-x'>
<rule action='accept' direction='out'><ip match='yes' srcipaddr='10.0.0.0' srcipmask='255.255.0.0'/></rule>
<rule action='drop' direction='in' statematch='true'><tcp state='ESTABLISHED,NEW' srcmacaddr='52:54:00:AA:00:01'/></rule></filter>`
	const stored = `<filter name='web' chain='ipv4-x' priority='-700'>
<rule action='accept' direction='out' priority='500'><ip srcipaddr='10.0.0.0' srcipmask='16'/></rule>
<rule action='drop' direction='in' priority='500'><tcp srcmacaddr='52:54:00:aa:00:01' state='NEW,ESTABLISHED'/></rule></filter>`
	assert.Equal(t, digestOf(stored), digestOf(installed))
	assert.Equal(t, digestOf(`<filter name='web' chain='root'/>`), digestOf(`<filter name='web'/>`))

	for from, to := range map[string]string{"-700": "-600", "'500'": "'400'", "'16'": "'24'", "<ip ": "<ip match='no' ", "NEW,": ""} {
		assert.NotEqual(t, digestOf(strings.Replace(stored, from, to, 1)), digestOf(installed), to)
	}
}
