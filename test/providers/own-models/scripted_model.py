"""Writes a tiny model with a real tokenizer: scripted_model.py TOKENIZER_FOLDER OUT.gguf < JSON.

The JSON has `markers`, the special tokens of a chat template, and `script`, a list of texts. Each
text becomes one token that no prompt is split into. The weights make the model answer every prompt
with these tokens in order. Prints the size of the vocabulary.
"""

import json
import sys
from pathlib import Path

import gguf
import numpy as np

WIDTH = 32
END = 2

folder, out = Path(sys.argv[1]), sys.argv[2]
wanted = json.load(sys.stdin)
tokenizer = json.loads((folder / "tokenizer.json").read_text())
ids = tokenizer["model"]["vocab"]
tokens = sorted(ids, key=ids.get)
types = [gguf.TokenType.NORMAL] * len(tokens)
for added in tokenizer["added_tokens"]:
    types[added["id"]] = gguf.TokenType.CONTROL
for marker in sorted(set(wanted["markers"]) - set(ids)):
    tokens.append(marker)
    types.append(gguf.TokenType.USER_DEFINED)

script = range(len(tokens), len(tokens) + len(wanted["script"]))
# Byte-level BPE has letters for white space.
tokens += [text.replace(" ", "\u0120").replace("\n", "\u010a") for text in wanted["script"]]
types += [gguf.TokenType.NORMAL] * len(script)

# Axis 0 stands for any token of a prompt, axis n for the nth token of the script.
axes = np.eye(WIDTH, dtype=np.float32)
embedding = np.tile(axes[0], (len(tokens), 1))
embedding[script] = axes[1 : len(script) + 1]
output = np.zeros_like(embedding)
output[[*script, END]] = 10 * axes[: len(script) + 1]

writer = gguf.GGUFWriter(out, "llama")
writer.add_context_length(8192)
writer.add_embedding_length(WIDTH)
writer.add_feed_forward_length(WIDTH)
writer.add_block_count(1)
writer.add_head_count(1)
writer.add_layer_norm_rms_eps(1e-5)
writer.add_tokenizer_model("gpt2")
writer.add_tokenizer_pre("smollm")
writer.add_token_list(tokens)
writer.add_token_types(types)
writer.add_token_merges([m if isinstance(m, str) else " ".join(m) for m in tokenizer["model"]["merges"]])
writer.add_bos_token_id(1)
writer.add_eos_token_id(END)
writer.add_add_bos_token(False)
writer.add_chat_template(json.loads((folder / "tokenizer_config.json").read_text())["chat_template"])
writer.add_tensor("token_embd.weight", embedding)
writer.add_tensor("output.weight", output)
for name in ("output_norm", "blk.0.attn_norm", "blk.0.ffn_norm"):
    writer.add_tensor(f"{name}.weight", np.ones(WIDTH, np.float32))
for name in ("attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down"):
    writer.add_tensor(f"blk.0.{name}.weight", np.zeros((WIDTH, WIDTH), np.float32))
writer.write_header_to_file()
writer.write_kv_data_to_file()
writer.write_tensors_to_file()
writer.close()
print(len(tokens))
