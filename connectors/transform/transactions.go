package transform

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The keys of a function that takes whole transactions.
const (
	Transactions          = "function.transactions"
	TransactionChangesMax = connectors.TransactionChangesMaxKey
	TransactionBytesMax   = connectors.TransactionBytesMaxKey
)

func transactionKeys() []configdef.Key {
	keys := []configdef.Key{
		{
			Name: Transactions, Type: configdef.Boolean, Default: "false",
			Doc: "Pipelines set this key for per: transaction. The function gets each transaction of the source in one call.",
		},
		{
			Name: TransactionChangesMax, Type: configdef.Int, Default: "10000", HasMin: true, Min: 1,
			Doc: "Largest number of selected changes in one transaction. A larger transaction waits, and is reported.",
		},
		{
			Name: TransactionBytesMax, Type: configdef.Int, Default: "33554432", HasMin: true, Min: 1,
			Doc: "Largest size of a transaction's selected changes, in bytes of their messages. A larger transaction " +
				"waits, and is reported.",
		},
	}
	for i := range keys {
		keys[i].Importance, keys[i].Group, keys[i].Rows = configdef.Low, "Function", configdef.RowsStay
	}
	return keys
}
