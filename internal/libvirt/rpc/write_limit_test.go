package rpc

import (
	"testing"

	"github.com/digitalocean/go-libvirt"
	"github.com/stretchr/testify/assert"
)

func TestWriteLimitRestoresOwnSettings(t *testing.T) {
	number := func(name string, n uint64) libvirt.TypedParam {
		return libvirt.TypedParam{Field: name, Value: *libvirt.NewTypedParamValueUllong(n)}
	}
	own := []libvirt.TypedParam{
		number("total_iops_sec", 50), number("total_iops_sec_max", 90), number("read_iops_sec", 0), number("write_iops_sec", 0), number("write_bytes_sec", 0),
		{Field: groupName, Value: *libvirt.NewTypedParamValueString("a&b=c")},
	}
	limited := withWriteLimit(withWriteLimit(own, "vda", 9000, 10), "vda", 8000, 70)
	numbers, _ := parameters(limited)
	assert.Equal(t, map[string]int64{"total_iops_sec": 0, "total_iops_sec_max": 0, "read_iops_sec": 50, "write_iops_sec": 50, "write_bytes_sec": 8000}, numbers)
	assert.Equal(t, own, withWriteLimit(limited, "vda", 0, 0))
}
