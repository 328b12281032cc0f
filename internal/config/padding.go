package config

import "github.com/millrace/millrace/connectors/configdef"

// TrimChar is the key with which a sink gets values of char(n) without their padding.
const TrimChar = "char.trim.enabled"

func trimCharKey() configdef.Key {
	return configdef.Key{
		Name: TrimChar, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: "Common",
		Rows: configdef.RowsChange,
		Doc: "Whether a sink of rows gets char(n) without its trailing blanks, also in keys and arrays. Pipelines set " +
			"this key for targets for analytics. Load the tables again after a change.",
	}
}
