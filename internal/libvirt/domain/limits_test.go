package domain

import (
	"strings"
	"testing"

	"virtlvm/internal/base/limit/limittest"
)

func TestDocumentPastALimitIsRefusedCheaply(t *testing.T) {
	for limit, content := range map[string]string{
		"200000 XML elements":   strings.Repeat("<disk/>", 2_000_000),
		"400000 XML attributes": "<disk" + strings.Repeat(` a=""`, 3_000_000) + "/>",
	} {
		doc := []byte("<domain><devices>" + content + "</devices></domain>")
		limittest.Refuses(t, limit, func() error {
			_, err := Parse(doc)
			return err
		})
	}
}

func FuzzCost(f *testing.F) {
	f.Add([]byte(`<domain><name>a</name><devices><disk type="block"><source dev="/dev/a/b"/><backingStore/></disk></devices></domain>`))
	f.Fuzz(func(t *testing.T, doc []byte) { limittest.Linear(t, len(doc), func() { _, _ = Parse(doc) }) })
}
