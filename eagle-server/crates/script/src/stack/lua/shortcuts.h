/*
 * Shorter paths for the common cases of Lua's interpreter. `build.rs` inserts calls to them into a copy of Lua's source.
 *
 * Each function either gives exactly the result of Lua's own code, or returns 0 and changes nothing. None raises an error or allocates.
 */

#define eagle_inline static inline __attribute__((always_inline))

/* The slot of `key` in the array part of `table`, or NULL. */
eagle_inline TValue *eagle_array_slot(const Table *table, lua_Number key) {
  if (!(key >= 1 && key <= table->sizearray)) return NULL;
  int index = (int)key;
  return index == key ? &table->array[index - 1] : NULL;
}

/* The value of a string key, which is nil if the key is missing. */
eagle_inline TValue *eagle_field(const Table *table, const TString *key) {
  Node *node = gnode(table, key->tsv.hash & (sizenode(table) - 1));
  for (; node != NULL; node = gnext(node))
    if (ttisstring(gkey(node)) && rawtsvalue(gkey(node)) == key) return gval(node);
  return (TValue *)luaO_nilobject;
}

/* Reads a string key. It also looks through one `__index` table, which is how scripts reach the globals and the libraries. */
eagle_inline int eagle_get_field(lua_State *L, const Table *table, const TString *key, TValue *result) {
  const TValue *value = eagle_field(table, key);
  if (ttisnil(value) && table->metatable != NULL) {
    const TValue *index = eagle_field(table->metatable, G(L)->tmname[TM_INDEX]);
    if (!ttistable(index)) return 0;
    value = eagle_field(hvalue(index), key);
    if (ttisnil(value)) return 0;
  }
  setobj(L, result, value);
  return 1;
}

eagle_inline int eagle_get(lua_State *L, const TValue *object, const TValue *key, TValue *result) {
  if (!ttistable(object)) return 0;
  if (ttisstring(key)) return eagle_get_field(L, hvalue(object), rawtsvalue(key), result);
  const TValue *value = ttisnumber(key) ? eagle_array_slot(hvalue(object), nvalue(key)) : NULL;
  if (value == NULL || ttisnil(value)) return 0;
  setobj(L, result, value);
  return 1;
}

/* Stores into a slot that exists, if no `__newindex` can apply. */
eagle_inline int eagle_set(lua_State *L, const TValue *object, const TValue *key, const TValue *value) {
  if (!ttistable(object)) return 0;
  Table *table = hvalue(object);
  TValue *slot;
  if (ttisnumber(key)) {
    slot = eagle_array_slot(table, nvalue(key));
    if (slot == NULL || (ttisnil(slot) && table->metatable != NULL)) return 0;
  } else if (!ttisstring(key) || ttisnil(slot = eagle_field(table, rawtsvalue(key)))) {
    return 0;
  }
  setobj(L, slot, value);
  luaC_barriert(L, table, value);
  return 1;
}

/* The process keeps the C locale. A thread has another one only while it applies `locale-collate`. */
#define eagle_orders_by_bytes() (uselocale((locale_t)0) == LC_GLOBAL_LOCALE)

/* Orders two strings by their bytes, as `strcoll` does in the C locale. */
static int eagle_compare(const TString *left, const TString *right) {
  size_t left_len = left->tsv.len, right_len = right->tsv.len;
  int order = memcmp(getstr(left), getstr(right), left_len < right_len ? left_len : right_len);
  return order != 0 ? order : (left_len > right_len) - (left_len < right_len);
}

/* Writes a whole number of at most 14 digits into `text`, with a final zero byte. "%.14g" and "%d" agree on those, except on -0. */
static int eagle_write_integer(char *text, lua_Number number) {
  if (!(fabs(number) < 1e14) || number != (long long)number || (number == 0 && signbit(number))) return 0;
  if (number < 0) *text++ = '-';
  unsigned long long rest = (unsigned long long)fabs(number);
  int digits = 1;
  for (unsigned long long power = 10; power <= rest; power *= 10) digits++;
  text[digits] = '\0';
  for (; digits > 0; rest /= 10) text[--digits] = (char)('0' + rest % 10);
  return 1;
}

/* Reads a text that consists of 1 to 15 decimal digits. A double holds each such number exactly. */
static int eagle_read_integer(const char *text, lua_Number *result) {
  long long number = 0;
  int digits = 0;
  for (; digits < 15 && text[digits] >= '0' && text[digits] <= '9'; digits++) number = 10 * number + (text[digits] - '0');
  if (digits == 0 || text[digits] != '\0') return 0;
  *result = (lua_Number)number;
  return 1;
}

/*
 * Lua's count hook costs a store for each instruction. Here the count falls only at the start of a function, by the function's length, and
 * at a backward jump, by the loop's length. Those lengths are at least the instructions that run, so the hook is never late. The count is
 * still tested before each instruction, so that a count of 1 stops a script at once.
 */
#define eagle_count_entry(L, pc, proto) \
  if ((pc) == (proto)->code) (L)->hookcount -= (proto)->sizecode
#define eagle_jump(L, pc, distance) \
  { \
    int eagle_distance = (distance); \
    (pc) += eagle_distance; \
    if (eagle_distance < 0) (L)->hookcount += eagle_distance; \
  }
#define eagle_is_hook_due(L) (__builtin_expect((L)->hookcount <= 1, 0) && ((L)->hookcount = 0, 1))

/* Runs the instruction `<` or `<=` if both operands are numbers. It uses the variables of `luaV_execute`. */
#define eagle_compare_numbers(operator) \
  { \
    const TValue *left = RKB(i), *right = RKC(i); \
    if (ttisnumber(left) && ttisnumber(right)) { \
      if ((nvalue(left) operator nvalue(right)) == GETARG_A(i)) eagle_jump(L, pc, GETARG_sBx(*pc)); \
      pc++; \
      continue; \
    } \
  }
