package san

import (
	"strconv"
	"strings"
)

// selection is the argument of --select: the required values of fields of the VG.
type selection map[string]string

// selection understands conditions on vg_seqno and vg_missing_pv_count that are joined by &&. Like LVM, it uses the last option.
func (c *call) selection(o options) (selection, bool) {
	required := selection{}
	if !o.has("select") {
		return required, true
	}
	for term := range strings.SplitSeq(o.last("select"), "&&") {
		name, value, _ := strings.Cut(strings.Trim(term, "()"), "=")
		if name != "vg_seqno" && name != "vg_missing_pv_count" {
			c.warn("sanfake: --select is not simulated")
			return nil, false
		}
		required[name] = value
	}
	return required, true
}

func (s selection) matches(hs *hostState, vg *vgState) bool {
	for name, want := range s {
		value := hs.missingPVs(vg)
		if name == "vg_seqno" {
			value = vg.Sequence
		}
		if strconv.Itoa(value) != want {
			return false
		}
	}
	return true
}
