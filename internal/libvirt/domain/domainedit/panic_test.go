package domainedit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPanicDevice(t *testing.T) {
	own := strings.Replace(editable, "</devices>", `<panic model="isa"/></devices>`, 1)
	for _, before := range []string{editable, own} {
		doc, err := (&Edit{Panic: new(true)}).Apply([]byte(before))
		require.NoError(t, err)
		assert.Equal(t, 1, strings.Count(string(doc), "<panic "))
		assert.Contains(t, string(doc), "<on_crash>preserve<")
		changes, err := Differences([]byte(before), doc)
		require.NoError(t, err)
		assert.Len(t, changes, 1)

		doc, err = (&Edit{Panic: new(false)}).Apply(doc)
		require.NoError(t, err)
		assert.NotContains(t, string(doc), "<panic")
	}
	_, err := (&Edit{Panic: new(false)}).Apply([]byte(own))
	require.ErrorContains(t, err, "virtlvm has not added")
	_, err = (&Edit{Panic: new(true)}).Apply([]byte(strings.Replace(editable, "<type ", `<type arch="aarch64" `, 1)))
	require.ErrorContains(t, err, "not an x86 guest")
}
