package objects

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRefsOfFindsEveryPlace(t *testing.T) {
	const upper, lower = "5EC2E700-0000-4000-8000-0000000000AA", "5ec2e700-0000-4000-8000-0000000000aa"
	refs, err := RefsOf(`<domain><metadata><secret uuid='foreign'/></metadata>
<os><nvram><source><auth><secret type='iscsi' usage='nvram'/></auth></source></nvram></os><devices>
<disk><source><encryption><secret type='passphrase' uuid='` + upper + `'/></encryption></source>
  <backingStore><source><encryption><secret type='passphrase' usage='/base'/></encryption></source></backingStore></disk>
<disk><auth><secret type='ceph' usage='client'/></auth></disk>
<hostdev><source><auth><secret type='iscsi' usage='client'/></auth></source></hostdev>
<tpm><backend><encryption secret='` + lower + `'/></backend></tpm>
<interface><filterref filter='web'/></interface><interface><filterref/></interface></devices></domain>`)
	require.NoError(t, err)
	assert.ElementsMatch(t, []Ref{
		FilterRef("web"), SecretRef(lower, "", ""), SecretRef("", "volume", "/base"),
		SecretRef("", "ceph", "client"), SecretRef("", "iscsi", "client"), SecretRef("", "iscsi", "nvram"),
	}, refs)

	for _, damaged := range []string{"", "<domain", "<network/>"} {
		_, err := RefsOf(damaged)
		assert.Error(t, err, damaged)
	}
}

func TestFiltersAreComparedByTheirRules(t *testing.T) {
	digestOf := func(text string) string {
		filter, err := ParseFilter(text)
		require.NoError(t, err)
		return filter.Digest
	}
	plain := digestOf(`<filter name='web' chain='root'><uuid>1</uuid><rule action='drop'/><rule action='accept'/></filter>`)
	assert.Equal(t, plain, digestOf("<!-- x -->\n<filter chain='root' name='web'>\n<rule action='drop'/><rule action='accept'/></filter>"))
	assert.NotEqual(t, plain, digestOf(`<filter name='web' chain='root'><rule action='accept'/><rule action='drop'/></filter>`))
	assert.Equal(t, digestOf(`<filter name='clean-traffic'/>`), digestOf(`<filter name='clean-traffic'><rule/></filter>`))
}

func TestNetworksIgnoreWhatLibvirtGenerates(t *testing.T) {
	read := func(text string) Network {
		root := t.TempDir()
		require.NoError(t, os.MkdirAll(root+NetworkDir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, NetworkDir, "lan.xml"), []byte(text), 0o600))
		all, err := Files(root).Networks()
		require.NoError(t, err)
		return all[0]
	}
	first := read(`<network><name>lan</name><uuid>1</uuid><bridge name='virbr1' stp='on'/><mac address='a'/></network>`)
	second := read(`<network><name>lan</name><uuid>2</uuid><bridge name='virbr2' stp='on'/><mac address='b'/></network>`)
	assert.Equal(t, first.Digest, second.Digest)
	assert.Equal(t, []string{"br0"}, read(`<network><forward mode='bridge'/><bridge name='br0'/></network>`).Links)

	free, err := first.Beside([]Network{second})
	require.NoError(t, err)
	assert.Contains(t, free, "virbr1")
	taken, err := first.Beside([]Network{first})
	require.NoError(t, err)
	assert.NotContains(t, taken, "virbr1")
	assert.Contains(t, taken, "stp")
}

func TestDefinitionStaysInItsDirectory(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.MkdirAll(root+FilterDir, 0o700))
	require.NoError(t, os.WriteFile(root+"/etc/libvirt/other.xml", nil, 0o600))
	_, err := Files(root).Definition(FilterDir, "../other")
	assert.ErrorIs(t, err, os.ErrNotExist)
}
