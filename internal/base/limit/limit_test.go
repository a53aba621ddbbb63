package limit

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
)

func TestXML(t *testing.T) {
	const doc = `<a x = 'y'><b z="==="/>a=b<!-- c --></a>`
	assert.NoError(t, XML(doc, 3, 3))
	assert.EqualError(t, XML([]byte(doc), 2, 3), "exceeds the limit of 2 XML elements")
	assert.EqualError(t, XML(doc, 3, 1), "exceeds the limit of 1 XML attributes")
}

func TestLines(t *testing.T) {
	assert.NoError(t, Lines("a\nb\n", 2))
	assert.EqualError(t, Lines("a\nb\nc", 2), "exceeds the limit of 2 lines")
}

func TestJSON(t *testing.T) {
	commas := strings.Repeat("0,", maxJSONValues)
	for doc, exceeds := range map[string]bool{
		`["\"` + commas + `"]`:   false,
		`["\\",` + commas + `0]`: true,
	} {
		assert.Equal(t, exceeds, JSON([]byte(doc)) != nil)
		_, err := io.ReadAll(JSONReader(iotest.OneByteReader(strings.NewReader(doc))))
		assert.Equal(t, exceeds, err != nil)
	}
}
