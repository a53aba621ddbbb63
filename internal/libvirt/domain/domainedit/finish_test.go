package domainedit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type knownImages struct {
	version2  bool
	cache     int64
	created   string
	importing bool
}

func (k knownImages) Version2(string) bool     { return k.version2 }
func (k knownImages) Cache(string) int64       { return k.cache }
func (k knownImages) Created(path string) bool { return path == k.created }
func (k knownImages) Importing(string) bool    { return k.importing }

func TestFinished(t *testing.T) {
	disk := func(inside string) string { return `<devices><disk>` + inside + `<target dev="vda"/></disk></devices>` }
	const (
		plain   = `<driver type="qcow2"/>`
		keeping = `<driver type="qcow2" discard_no_unref="on"/>`
		cache   = `<metadata_cache><max_size unit="bytes">99</max_size></metadata_cache>`
		exempt  = `<source dev="/dev/v/a"><seclabel model="dac" relabel="no"/></source>`
		threads = `<iothreads>2</iothreads><iothreadids><iothread id="5"/></iothreadids>`
	)
	for name, tt := range map[string]struct {
		from, want string // want is empty if nothing changes
		images     knownImages
	}{
		"backing file": {from: disk(plain + `<backingStore><source file="/a"/></backingStore>`)},
		"source of an import": {
			from: disk(plain + `<backingStore><source file="/a"/></backingStore>`), images: knownImages{importing: true},
			want: disk(plain + `<backingStore><source file="/a"><seclabel model="dac" relabel="no"/>` +
				`<seclabel model="selinux" relabel="no"/></source></backingStore>`),
		},
		"version 3": {from: disk(keeping)},
		"version 2": {from: disk(keeping), want: disk(plain), images: knownImages{version2: true}},
		"read-only": {from: disk(keeping + `<readonly/>`), want: disk(plain + `<readonly/>`)},
		"raw":       {from: disk(`<driver type="raw" discard_no_unref="on">` + cache + `</driver>`), want: disk(`<driver type="raw"/>`)},
		"raw backing image": {
			from: disk(keeping + `<backingStore><format type="raw">` + cache + `</format></backingStore>`),
			want: disk(keeping + `<backingStore><format type="raw"/></backingStore>`),
		},
		"large":           {from: disk(plain), want: disk(`<driver type="qcow2">` + cache + `</driver>`), images: knownImages{cache: 99}},
		"foreign volume":  {from: disk(exempt)},
		"unlisted thread": {from: threads + disk(`<driver iothread="1"/>`)},
		"missing thread":  {from: threads + disk(`<driver iothread="2"/>`), want: threads + disk(`<driver/>`)},
		"new volume": {
			from: disk(exempt), images: knownImages{created: "/dev/v/a"},
			want: disk(`<source dev="/dev/v/a"/>`),
		},
		"two kinds of boot order": {from: `<os><boot dev="hd"/></os>` + disk(`<boot order="1"/>`), want: `<os><boot dev="hd"/></os>` + disk("")},
		"gap in the boot order":   {from: disk(`<boot order="7"/>`)},
		"one boot order twice": {
			from: `<devices><a><boot order="2"/></a><b><boot order="1"/></b><c><boot order="1"/></c></devices>`,
			want: `<devices><a><boot order="3"/></a><b><boot order="1"/></b><c><boot order="2"/></c></devices>`,
		},
	} {
		if tt.want == "" {
			tt.want = tt.from
		}
		got, err := Finished([]byte("<domain>"+tt.from+"</domain>"), tt.images)
		require.NoError(t, err, name)
		assert.Equal(t, "<domain>"+tt.want+"</domain>", string(got), name)
	}
}

func TestWithBootOrder(t *testing.T) {
	doc := func(a, b string) string {
		return `<domain><devices><disk><target dev="vda"/>` + a + `</disk><disk><target dev="vdb"/>` + b + `</disk></devices></domain>`
	}
	const first = `<boot order="1"/>`
	got, err := WithBootOrder([]byte(doc(first, "")), []byte(doc("", first)))
	require.NoError(t, err)
	assert.Equal(t, doc("", first), string(got))
}

func TestVersion2IsNotTunedToKeepClusters(t *testing.T) {
	const guest = `<domain><os><type machine="pc-q35-10.0"/></os></domain>`
	for _, version2 := range []bool{false, true} {
		element, err := TunedDisk([]byte(guest), "vda", `<disk><driver type="qcow2"/><target dev="vda"/></disk>`, 0, version2)
		require.NoError(t, err)
		assert.Equal(t, !version2, strings.Contains(element, "discard_no_unref"), element)
	}
}
