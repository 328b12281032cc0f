// Handlers as they are written for Lambda and Function Compute. They fail for the name "bad".
exports.kafka = async (event, context) => {
  for (const record of event.records["shop.people-0"]) {
    if (JSON.parse(Buffer.from(record.value, "base64")).name === "bad") {
      throw new Error(`bad in ${context.awsRequestId}`);
    }
  }
};

exports.dts = (event, context, callback) => {
  const name = ({ data }) => Buffer.from(data.afterImage.values[data.schema.nameIndex.name.fieldPosition].data.hb);
  const bad = JSON.parse(event.toString()).some((item) => name(item).toString() === "bad");
  setImmediate(() => callback(bad ? new Error(`bad in ${context.requestId}`) : null));
};
