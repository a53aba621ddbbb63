package seed

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRevisionsAreStored(t *testing.T) {
	c := withKeys(newSeed(t, "#!/bin/sh\n"), "1234", secondKey)
	image, err := c.Image()
	require.NoError(t, err)
	parsed, err := Parse(image)
	require.NoError(t, err)
	assert.Equal(t, c, parsed)
	assert.Equal(t, Revisions{Keys: "1234"}, parsed.Revisions)

	c.Revisions.Network = "it's"
	image, err = c.Image()
	require.NoError(t, err)
	_, err = Parse(image)
	require.ErrorIs(t, err, ErrDamaged)
}

func TestAddressesOfOtherTextAreNone(t *testing.T) {
	for _, config := range []string{
		"", "version: 2", addressesMagic + "{", configOf(t, card("eth0", "<b>")), configOf(t, card("eth0", firstMAC, StaticSubnet("\x1b[2J"))),
	} {
		assert.Empty(t, Content{NetworkConfig: config}.Addresses(), config)
	}
}

func TestDisablesVendorData(t *testing.T) {
	for userData, want := range map[string]bool{
		"vendor_data: {enabled: false}":                       true,
		"vendor_data:\n  prefix: x\n  enabled: No\n":          true,
		`{"vendor_data": {"enabled": false}}`:                 true,
		"vendor_data: {enabled: true}\nntp: {enabled: false}": false,
		"vendor_data:\n  prefix: x\nntp:\n  enabled: false\n": false,
		"# vendor_data: {enabled: false}":                     false,
		"vendor_data:\n  # enabled: false\n":                  false,
	} {
		assert.Equal(t, want, Content{UserData: "#cloud-config\n" + userData}.DisablesVendorData(), userData)
	}
}
