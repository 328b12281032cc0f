package contract

// OrdersSignal is the kind of signal with which the leader orders reloads. Its data is a JSON list
// of connectors.ReloadRequest: the source's open orders, from the lowest ID on.
//
// The source serves the orders whose ID is above the highest one that it has served, and stores
// that ID in its offset together with the reloads. So the signal can be repeated or delayed. A later
// event connectors.StreamSynced follows these reloads, and has the ID as its Order.
const OrdersSignal = "orders"
