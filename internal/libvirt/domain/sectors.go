package domain

import (
	"cmp"
	"encoding/xml"
	"fmt"

	"virtlvm/internal/base/limit"
)

// usualSector is the size without <blockio>, in bytes.
const usualSector = 512

// SectorSizes returns the logical sector size of each disk in a guest's definition, in bytes. A partition table counts in them.
func SectorSizes(definition []byte) (byTarget map[string]int, _ error) {
	var guest struct {
		Disks []struct {
			Target struct {
				Dev string `xml:"dev,attr"`
			} `xml:"target"`
			BlockIO struct {
				Logical int `xml:"logical_block_size,attr"`
			} `xml:"blockio"`
		} `xml:"devices>disk"`
	}
	if err := limit.XML(definition, maxElements, maxAttributes); err != nil {
		return nil, fmt.Errorf("the definition %w", err)
	}
	if err := xml.Unmarshal(definition, &guest); err != nil {
		return nil, err
	}
	byTarget = map[string]int{}
	for _, d := range guest.Disks {
		byTarget[d.Target.Dev] = cmp.Or(d.BlockIO.Logical, usualSector)
	}
	return byTarget, nil
}
