package san

import "slices"

// TaggedVolume is a volume with its tags.
type TaggedVolume struct {
	Volume
	Tags []string
}

// TaggedVolumes returns the volumes of some volume groups, all at one instant.
func (s *SAN) TaggedVolumes(groups ...string) (all []TaggedVolume, err error) {
	err = s.view(func(st *state) error {
		for _, vg := range st.VGs {
			if !slices.Contains(groups, vg.Name) {
				continue
			}
			for _, lv := range vg.LVs {
				all = append(all, TaggedVolume{s.volume(vg, lv), slices.Clone(lv.Tags)})
			}
		}
		return nil
	})
	return all, err
}
