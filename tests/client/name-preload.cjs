/** Makes the name members.test resolve to the addresses in MEMBER_ADDRESSES, in that order, as a headless Service does. */
const dns = require("node:dns");

const systemLookup = dns.lookup;

dns.lookup = (host, options, found) => {
  if (host !== "members.test") return systemLookup(host, options, found);
  const addresses = process.env.MEMBER_ADDRESSES.split(",").map((address) => ({ address, family: 4 }));
  if (options.all) process.nextTick(found, null, addresses);
  else process.nextTick(found, null, addresses[0].address, 4);
};
