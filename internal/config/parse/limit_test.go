package parse

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

func TestDiskLimit(t *testing.T) {
	for text, want := range map[string]api.DiskLimit{
		"None":            {},
		"2000iops":        {IOPS: 2000},
		"200M/s, 50 IOPS": {IOPS: 50, Bytes: 200 << 20},
		"1MB":             {Bytes: 1_000_000},
		"976562500000K":   {Bytes: api.MaxDiskLimit},
	} {
		got, err := DiskLimit(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
		if want != (api.DiskLimit{}) {
			again, err := DiskLimit(got.String())
			require.NoError(t, err, got)
			assert.Equal(t, want, again)
		}
	}
	for text, want := range map[string]string{
		"":                         "with a unit",
		"200":                      "with a unit",
		"-5M":                      "positive",
		"0iops":                    "allows no request",
		"1M,2M":                    "too many parts",
		"1iops,2iops":              "too many parts",
		"1Gb":                      "in bits",
		"100B":                     "from 1K to 976562500000K",
		"1P":                       "from 1K to 976562500000K",
		"99999999999999999999iops": "to 1000000000000000iops",
	} {
		_, err := DiskLimit(text)
		assert.ErrorContains(t, err, want, text)
	}
}

func TestNetworkLimit(t *testing.T) {
	for text, want := range map[string]int64{"none": 0, "100M": 100 << 20, "1MB": 976 << 10, "511G/s": api.MaxNetworkLimit} {
		got, err := NetworkLimit(text)
		require.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for text, want := range map[string]string{"100": "with a unit", "0M": "positive", "100Mbit": "in bits", "1T": "to 511G", "5B": "from 1K"} {
		_, err := NetworkLimit(text)
		assert.ErrorContains(t, err, want, text)
	}
}
