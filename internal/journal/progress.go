package journal

import (
	"database/sql/driver"
	"encoding/json"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// progressColumn is the column with the progress of a command, and at its end also with the parts of its result. A column of
// their own would raise the schema, which prevents a downgrade. Release 0.6.0 ignores the parts, and drops them if it writes the row.
type progressColumn struct {
	model.Progress
	Lines    []string     `json:"lines,omitempty"`
	Remedies []api.Remedy `json:"remedies,omitempty"`
}

func (c *progressColumn) Value() (driver.Value, error) {
	hasParts := len(c.Lines) > 0 || len(c.Remedies) > 0
	if !hasParts && c.Progress == (model.Progress{}) {
		return "", nil
	}
	data, err := json.Marshal(c)
	return string(data), err
}

func (c *progressColumn) Scan(column any) error {
	if text, _ := column.(string); text != "" {
		return json.Unmarshal([]byte(text), c)
	}
	return nil
}
