package rpc

import (
	"encoding/xml"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func devicesWith(backing string) string {
	return "<devices><disk type='block'><driver type='qcow2'/><source dev='/dev/vg/a' index='1'><seclabel model='dac'><label>+1:+1</label></seclabel></source>" +
		backing + "<target dev='vda'/><encryption format='luks'><secret type='passphrase' uuid='top'/></encryption></disk></devices>"
}

func TestMirrorXML(t *testing.T) {
	const plain = "<backingStore type='block'><format type='raw'/><source dev='/dev/vg/base'></source><backingStore/></backingStore>"
	for name, backing := range map[string]string{
		"no chain":        "<backingStore/>",
		"plain chain":     plain,
		"encrypted chain": strings.Replace(plain, "</source>", "<encryption format='luks'/></source>", 1),
	} {
		domain := func(backing string) []byte { return []byte("<domain>" + devicesWith(backing) + "</domain>") }
		doc, shallow, err := mirrorXML(domain(backing), "vda", "/dev/two/a", "qcow2")
		require.NoError(t, err, name)
		assert.Equal(t, name != "no chain", shallow, name)
		assert.Equal(t, shallow, strings.Contains(doc, "/dev/vg/base"), name)
		assert.Regexp(t, `(?s)<source dev="/dev/two/a">.*<label>.*uuid="top".*</source>`, doc, name)
	}
}

func TestFileDestination(t *testing.T) {
	dom := []byte("<domain>" + devicesWith("") + "</domain>")
	mirror, _, err := mirrorXML(dom, "vda", "/srv/a&b", "qcow2")
	require.NoError(t, err)
	defined := ReplaceSources(dom, "vda", DiskSource{Path: "/dev/vg/a"}, DiskSource{Path: "/srv/a&b"})
	for _, doc := range []string{mirror, string(defined)} {
		assert.Regexp(t, `(?s)<disk type="file".*file="/srv/a&amp;b".*<label>.*uuid=.top`, doc)
	}
}

func TestCopyIsNotExemptFromLabelling(t *testing.T) {
	dom := []byte(strings.Replace("<domain>"+devicesWith("")+"</domain>", "</source>", "<seclabel model='selinux' relabel='no'/></source>", 1))
	mirror, _, err := mirrorXML(dom, "vda", "/dev/two/a", "qcow2")
	require.NoError(t, err)
	from := DiskSource{Path: "/dev/vg/a"}
	assert.NotContains(t, mirror, "relabel")
	assert.NotContains(t, string(ReplaceSources(dom, "vda", from, DiskSource{Path: "/srv/a"})), "relabel")
	assert.Contains(t, string(ReplaceSources(dom, "vda", from, DiskSource{Pool: "vg", Volume: "a"})), "relabel", "it is the same volume")
}

func TestOverlayKeepsTheLabelButNotTheExemption(t *testing.T) {
	dom := strings.Replace("<domain>"+devicesWith("")+"</domain>", "</source>", "<seclabel model='selinux' relabel='no'/></source>", 1)
	labels := labelsOf([]byte(dom), "vda")
	require.Len(t, labels, 1)
	assert.Equal(t, "+1:+1", labels[0].Label)
}

func TestReplaceSourcesInSnapshot(t *testing.T) {
	doc := "<domainsnapshot><disks><disk name='vda'/></disks><domain>" + devicesWith("") + "</domain><inactiveDomain>" + devicesWith("") + "</inactiveDomain></domainsnapshot>"
	got := ReplaceSources([]byte(doc), "vda", DiskSource{Path: "/dev/vg/a"}, DiskSource{Path: "/dev/second/a"})
	var want, have xmlNode
	require.NoError(t, xml.Unmarshal([]byte(strings.ReplaceAll(doc, "/dev/vg/a", "/dev/second/a")), &want))
	require.NoError(t, xml.Unmarshal(got, &have))
	want.assertEqual(t, have)
}

type xmlNode struct {
	XMLName  xml.Name
	Attrs    []xml.Attr `xml:",any,attr"`
	Children []xmlNode  `xml:",any"`
}

func (n xmlNode) assertEqual(t *testing.T, other xmlNode) {
	t.Helper()
	assert.Equal(t, n.XMLName, other.XMLName)
	assert.ElementsMatch(t, n.Attrs, other.Attrs)
	require.Len(t, other.Children, len(n.Children))
	for i, child := range n.Children {
		child.assertEqual(t, other.Children[i])
	}
}
