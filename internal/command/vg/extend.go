package vg

import "virtlvm/internal/api"

// newExtender returns the implementation of vg.extend. It takes the steps of vg.create, in create.go, but asks only the hosts of
// the existing volume group, and ends with vgextend instead of vgcreate.
func newExtender(s san) adder {
	return adder{change: change[api.VGDeviceArgs]{s}, create: false}
}
