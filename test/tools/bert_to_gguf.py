"""Converts a BERT of sentence-transformers for llama.cpp: bert_to_gguf.py FOLDER OUT.gguf.

The converter of llama.cpp would need PyTorch.
"""

import json
import sys
from pathlib import Path

import gguf
import numpy as np
from gguf.utility import SafetensorsLocal

SPECIAL = ("[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]")
UNUSED = ("pooler.", "embeddings.position_ids")


def spelling(token):
    """BERT marks the continuation of a word, and llama.cpp its beginning."""
    if token in SPECIAL:
        return token
    return token[2:] if token.startswith("##") else "\u2581" + token


folder, out = Path(sys.argv[1]), sys.argv[2]
config = json.loads((folder / "config.json").read_text())
tokens = (folder / "vocab.txt").read_text(encoding="utf-8").splitlines()

writer = gguf.GGUFWriter(out, "bert")
writer.add_context_length(config["max_position_embeddings"])
writer.add_embedding_length(config["hidden_size"])
writer.add_feed_forward_length(config["intermediate_size"])
writer.add_block_count(config["num_hidden_layers"])
writer.add_head_count(config["num_attention_heads"])
writer.add_layer_norm_eps(config["layer_norm_eps"])
writer.add_causal_attention(False)
writer.add_pooling_type(gguf.PoolingType.MEAN)
writer.add_tokenizer_model("bert")
writer.add_token_type_count(config["type_vocab_size"])
writer.add_token_list([spelling(token) for token in tokens])
writer.add_token_types([gguf.TokenType.CONTROL if token in SPECIAL else gguf.TokenType.NORMAL for token in tokens])

names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.BERT, config["num_hidden_layers"])
with SafetensorsLocal(folder / "model.safetensors") as tensors:
    for name, tensor in tensors.items():
        if not name.startswith(UNUSED):
            weights = tensor.mmap_bytes().view(np.float32).reshape(tensor.shape)
            writer.add_tensor(names.get_name(name, try_suffixes=(".weight", ".bias")), weights)
writer.write_header_to_file()
writer.write_kv_data_to_file()
writer.write_tensors_to_file()
writer.close()
