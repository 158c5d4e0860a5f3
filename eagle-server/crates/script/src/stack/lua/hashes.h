/*
 * The hashes of strings. Lua's own hash reads at most 32 bytes, so similar long strings all collide. Here both hashes read every byte:
 *
 * - The key hash is Lua's formula, as Redis applies it. It decides the order of `pairs`, and takes several cycles for each byte.
 * - The quick hash finds a long string among all strings of the interpreter.
 *
 * A long string stores its quick hash until it first becomes a key of a table, and its key hash from then on. Before that no table has the
 * string, so a lookup misses with either hash. Shorter strings have only the key hash.
 */

#define EAGLE_LONG_BYTES_MIN 32

/* The bit of `marked` that says that a long string stores its key hash. The collector neither uses nor changes it. */
#define EAGLE_KEY_BIT 7
#define eagle_is_long_key(string) testbit((string)->tsv.marked, EAGLE_KEY_BIT)

eagle_inline unsigned int eagle_key_hash(const char *text, size_t len) {
  unsigned int hash = (unsigned int)len;
  while (len > 0) hash ^= (hash << 5) + (hash >> 2) + (unsigned char)text[--len];
  return hash;
}

eagle_inline uint64_t eagle_mix(uint64_t word) {
  unsigned __int128 product = (unsigned __int128)word * 0x9e3779b97f4a7c15u;
  return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* Mixes 32 bytes into four lanes, on which the processor works at the same time. */
eagle_inline void eagle_mix_block(uint64_t lanes[4], const char *block) {
  uint64_t words[4];
  memcpy(words, block, sizeof words);
  lanes[0] = eagle_mix(lanes[0] ^ words[0]);
  lanes[1] = eagle_mix(lanes[1] ^ words[1]);
  lanes[2] = eagle_mix(lanes[2] ^ words[2]);
  lanes[3] = eagle_mix(lanes[3] ^ words[3]);
}

/* The text has at least one block. The last block may overlap the one before it. */
static unsigned int eagle_quick_hash(const char *text, size_t len) {
  uint64_t lanes[4] = {1, 2, 3, 4}, hash = eagle_mix(len);
  const char *last = text + len - sizeof lanes;
  for (; text < last; text += sizeof lanes) eagle_mix_block(lanes, text);
  eagle_mix_block(lanes, last);
  for (int lane = 0; lane < 4; lane++) hash = eagle_mix(hash ^ lanes[lane]);
  return (unsigned int)hash;
}

/* The hash by which the interpreter finds the string with this text. */
eagle_inline unsigned int eagle_text_hash(const char *text, size_t len) {
  return len < EAGLE_LONG_BYTES_MIN ? eagle_key_hash(text, len) : eagle_quick_hash(text, len);
}

/* The same for a string that exists. */
eagle_inline unsigned int eagle_string_hash(const TString *string) {
  return eagle_is_long_key(string) ? eagle_quick_hash(getstr(string), string->tsv.len) : string->tsv.hash;
}

/* Runs before a key is added to a table. */
eagle_inline void eagle_prepare_key(const TValue *key) {
  if (!ttisstring(key)) return;
  TString *string = rawtsvalue(key);
  if (string->tsv.len < EAGLE_LONG_BYTES_MIN || eagle_is_long_key(string)) return;
  string->tsv.hash = eagle_key_hash(getstr(string), string->tsv.len);
  l_setbit(string->tsv.marked, EAGLE_KEY_BIT);
}
