package activation

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
)

func TestTagsRefuseAStartAsTheCatalogueSays(t *testing.T) {
	roles := []model.Role{model.RoleWritable, model.RoleShareable, model.RoleBacking, model.RoleReadOnly}
	refused := map[model.StartEffect][]model.Role{
		model.RefusesAnyUse:         roles,
		model.RefusesUnlessReadOnly: {model.RoleWritable, model.RoleShareable, model.RoleBacking},
		model.RefusesWrites:         {model.RoleWritable, model.RoleShareable},
	}
	for _, tag := range model.Tags() {
		v := model.Volume{VG: "vg", LV: "lv", Tags: []string{tag.Name + tag.Value}}
		var actual []model.Role
		for _, role := range roles {
			if checkContent(v, role, "vm1") != nil {
				actual = append(actual, role)
			}
		}
		assert.Equal(t, refused[tag.AtStart], actual, tag.Name)
	}
}
