package appliance

import (
	"archive/tar"
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/limit/limittest"
	"virtlvm/internal/disk/hostfile"
)

// numbered repeats a format with the numbers up to n.
func numbered(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestSourcesPastALimitAreRefusedCheaply(t *testing.T) {
	ovf := func(content string) string {
		return fixture(t, "vmware.ovf", "</VirtualSystem>", content+"</VirtualSystem>")
	}
	inWindows1252 := strings.NewReplacer(`encoding="UTF-8"`, `encoding="windows-1252"`).Replace
	long := strings.Repeat("x", 200)
	for _, tt := range []struct{ name, content, limit string }{
		{"a.ovf", ovf(strings.Repeat("<a/>", 4_000_000)), "the limit is 4"},
		{"a.ovf", ovf(strings.Repeat("<a/>", 1_000_000)), "50000 XML elements"},
		{"a.ovf", ovf("<a" + strings.Repeat(` b=""`, 800_000) + "/>"), "100000 XML attributes"},
		{"a.ovf", ovf("<a" + numbered(` b%d=""`, 90_000) + "/>"), "256 attributes in one element"},
		{"a.ovf", ovf(strings.Repeat("<a>", 40_000)), "64 levels"},
		{"a.ovf", ovf(strings.Repeat("<a/>", 49_000)), "not imported"},
		{"a.ovf", ovf(strings.Repeat("<a>", 60) + strings.Repeat("<a/>", 49_000) + strings.Repeat("</a>", 60)), "not imported"},
		{"a.ovf", inWindows1252(ovf(strings.Repeat("\x80", 3<<20) + strings.Repeat("<a/>", 60_000))), "50000 XML elements"},
		{"a.xml", fixture(t, "wiki.xml", "<devices>", strings.Repeat("<a/>", 1_000_000)+"<devices>"), "50000 XML elements"},
		{"a.xml", fixture(t, "wiki.xml", "</devices>", "</devices><devices>"+strings.Repeat("<a/>", 40_000)+"</devices>"), "1024 devices"},
		{"a.vmx", numbered("k%d=1\n", 300_000), "10000 lines"},
		{"a.vmx", fixture(t, "mail.vmx") + numbered(strings.Repeat("/", 190)+"%d=1\n", 9000), "not imported"},
		{"a.vmx", fixture(t, "mail.vmx") + numbered("ide9:%[1]d.present=1\nide9:%[1]d.fileName=a.vmdk\n", 999), "256 disks"},
		{"a.conf", numbered("k%d: 1\n", 300_000), "10000 lines"},
		{"a.conf", "cpu: " + strings.Repeat(long, 1000), "32768 bytes in a line"},
		{"a.conf", numbered("scsi%d: "+strings.Repeat("a,", 10_000)+"\n", 99), "10000 options"},
	} {
		source := files{tt.name: tt.content}.directory(t) + "/" + tt.name
		limittest.Refuses(t, tt.limit, func() error {
			_, err := Reader{Files: &hostfile.FS{}}.Read(t.Context(), source)
			return err
		})
	}
}

func TestLargeSourcesBelowTheLimitsAreRead(t *testing.T) {
	for name, content := range map[string]string{
		"translations": "<Strings>" + numbered(`<Msg msgid="m%d">a sentence</Msg>`, 40_000) + "</Strings>",
		"properties":   "<ProductSection>" + numbered(`<Property key="k%d" value=""/>`, 40_000) + "</ProductSection>",
		"pieces":       "<Info>" + strings.Repeat("<![CDATA[a line of a licence, which goes on and on]]>", 45_000) + "</Info>",
	} {
		text := fixture(t, "vmware.ovf", "</Envelope>", content+"</Envelope>")
		limittest.Linear(t, len(text), func() {
			g, err := parse("a.ovf", text)
			require.NoError(t, err, name)
			assert.Len(t, g.Disks, 3)
		})
	}
}

func TestArchiveWithLongHeadersIsRefusedCheaply(t *testing.T) {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	for i := range 20 {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: fmt.Sprint(i, strings.Repeat("x", 900<<10)), Typeflag: tar.TypeReg}))
	}
	limittest.Refuses(t, "bytes of tar headers", func() error {
		_, err := openArchive(hostfile.File{Path: "/a.ova", Size: int64(data.Len())}, bytes.NewReader(data.Bytes()))
		return err
	})
}
